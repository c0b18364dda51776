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

  func commands(adding new: Set<UnderlayAddress>) -> [NFTCommand] {
    Dictionary(grouping: new, by: \.ipVersion).map { version, addresses in
      .addElements(declaration(version), addresses.map { NFTElement([.anyAddress($0)]) })
    }
  }
}
