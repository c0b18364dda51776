// SPDX-License-Identifier: Apache-2.0

import Inet

/// How a DNS response selects and orders a name's addresses.
///
/// Many clients re-sort addresses (RFC 6724), so `weighted` and `localFirst` omit unwanted ones.
public enum BalancingPolicy: String, Sendable, CaseIterable {
  /// All addresses, shuffled for each query.
  case random = "random"
  /// All addresses, rotated for each query.
  case roundRobin = "round-robin"
  /// One address, chosen by weight. Weight 0 is used only if all weights are 0.
  case weighted = "weighted"
  /// The addresses on this host, or all if there are none, shuffled.
  case localFirst = "local-first"

  /// The stable numeric encoding for lookup tables, gossip and the store.
  public var number: UInt16 {
    switch self {
    case .random: 0
    case .roundRobin: 1
    case .weighted: 2
    case .localFirst: 3
    }
  }

  public init?(number: UInt64) {
    guard let balancing = BalancingPolicy.allCases.first(where: { $0.number == number }) else {
      return nil
    }
    self = balancing
  }
}

/// One address of a DNS name, with its load-balancing and visibility attributes.
struct NameAddress: Hashable, Sendable {
  /// Which clients get the address when they query the short name.
  enum Scope: UInt64, Sendable {
    /// Clients on the address's network.
    case network = 0
    /// Also clients whose own networks have no address for the name.
    case common = 1
    /// All clients: the address belongs to an external machine.
    case outside = 2
    /// Only hosts and the clients on the address's network, also for the full name: an import.
    case confined = 3
  }

  var address: IPv4Address
  /// The relative weight for load balancing.
  var weight: UInt16 = NameAddress.defaultWeight
  var isLocal = false
  var scope: Scope = .network
  /// The network's prefix length for an import, or a local alias taken from Docker; else 0.
  var preferredLength: UInt8 = 0
  /// Whether the container's host is unreachable, so that the address is a last resort.
  var isRetained: Bool = false
  /// Whether only the fully qualified name leads to the address, as for a limited host.
  var needsFullName: Bool = false
  static let defaultWeight: UInt16 = 1

  /// The packed form: address in bits 0-31, weight in 32-47, `isLocal` in 48, scope in 49-50,
  /// `isRetained` in 51, `needsFullName` in 52, `preferredLength` in 56-63.
  var word: UInt64 {
    var high: UInt64 = UInt64(preferredLength) << 56 | (isRetained ? 1 << 51 : 0)
    if needsFullName { high |= 1 << 52 }
    return UInt64(address.bits) | UInt64(weight) << 32 | (isLocal ? 1 : 0) << 48 | scope.rawValue
      << 49
      | high
  }
}

/// The data stored for one DNS name.
enum NameRecord: Hashable, Sendable {
  /// An empty non-terminal: only subdomains have records.
  case nothing
  case addresses([NameAddress], BalancingPolicy)
  /// A PTR record.
  case pointer(DomainName)

  enum Kind: UInt64 {
    case nothing = 1
    case addresses = 2
    case pointer = 3
  }

  /// Returns the packed header. From bit 0: 8 bits each for the name's word count, kind, balancing
  /// policy and PTR target length, then 32 bits for the number of `values`.
  func head(nameCount: Int, count: Int) -> UInt64 {
    let counts = UInt64(nameCount) | UInt64(count) << 32
    switch self {
    case .nothing: return counts | Kind.nothing.rawValue << 8
    case .addresses(_, let balancing):
      return counts | Kind.addresses.rawValue << 8 | UInt64(balancing.number) << 16
    case .pointer(let name):
      return counts | Kind.pointer.rawValue << 8 | UInt64(name.wire.count) << 24
    }
  }

  /// The packed payload: one word per address, or the PTR target in little-endian words.
  var values: [UInt64] {
    switch self {
    case .nothing: return []
    case .addresses(let addresses, _): return addresses.map(\.word)
    case .pointer(let name):
      var words = [UInt64](repeating: 0, count: (name.wire.count + 7) >> 3)
      for (index, byte) in name.wire.enumerated() {
        words[index >> 3] |= UInt64(byte) << UInt64(8 * (index & 7))
      }
      return words
    }
  }
}
