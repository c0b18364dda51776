// SPDX-License-Identifier: Apache-2.0

package import Inet
internal import Nftables
internal import Synchronization

/// An nftables set of addresses that DNS responses have allowed.
///
/// Sets compare by identity, so a firewall stays equal to the installed one while its sets grow.
package final class ResolvedAddressSet: Equatable, Sendable {
  let name: String
  private let members: Mutex<Set<UnderlayAddress>>

  /// `name` must be unique on the host.
  package init(name: String, _ addresses: Set<UnderlayAddress>) {
    self.name = name
    members = Mutex(addresses)
  }

  var addresses: Set<UnderlayAddress> { members.withLock { $0 } }

  /// Affects only tables that are installed later.
  package func insert(_ new: Set<UnderlayAddress>) { members.withLock { $0.formUnion(new) } }

  package static func == (left: ResolvedAddressSet, right: ResolvedAddressSet) -> Bool {
    left === right
  }

  func declaration(_ version: NFTFamily) -> NFTSet {
    NFTSet("\(name)_\(version.name)", key: [.source], ipVersion: version)
  }

  /// Returns the sets of both IP versions, each with its share of `new`.
  func elements(of new: Set<UnderlayAddress>) -> [NFTSet: Set<NFTElement>] {
    var sets: [NFTSet: Set<NFTElement>] = [:]
    for version in [NFTFamily.ip, .ip6] {
      let share: [UnderlayAddress] = new.filter { $0.ipVersion == version }
      sets[declaration(version)] = Set(share.map { NFTElement([.anyAddress($0)]) })
    }
    return sets
  }
}
