// SPDX-License-Identifier: Apache-2.0

import Inet

/// In which order, and how many of, a name's addresses are given.
///
/// Many clients sort what they get (RFC 6724), which undoes an order; so the last two leave out the
/// addresses that are not to be used.
public enum BalancingPolicy: String, Sendable, CaseIterable {
  /// All of them, shuffled each time.
  case random = "random"
  /// All of them, each time another one first.
  case roundRobin = "round-robin"
  /// One of them, each as often as its weight says; of weight 0 only if all are.
  case weighted = "weighted"
  /// Those on this host, shuffled; if there are none, all.
  case localFirst = "local-first"

  /// A number for tables, the wire and what is stored.
  public var number: UInt16 {
    switch self {
    case .random: 0
    case .roundRobin: 1
    case .weighted: 2
    case .localFirst: 3
    }
  }

  /// The way that a number stands for; nil if it is none.
  public init?(number: UInt64) {
    guard let balancing = BalancingPolicy.allCases.first(where: { $0.number == number }) else {
      return nil
    }
    self = balancing
  }
}

/// An address of a name.
struct NameAddress: Hashable, Sendable {
  /// Who hears it for the short name.
  enum Scope: UInt64, Sendable {
    /// Those on its network.
    case network = 0
    /// Everybody who has no address of that name on a network of its own.
    case common = 1
    /// Everybody, as it is a machine that is on no network.
    case outside = 2
  }

  var address: IPv4Address
  /// How often it is chosen, compared with others.
  var weight: UInt16 = NameAddress.defaultWeight
  /// Whether it is on this host.
  var isLocal = false
  var scope: Scope = .network

  /// The weight of an address for which none was set.
  static let defaultWeight: UInt16 = 1

  /// The address below, then the weight, then the place, then the scope.
  var word: UInt64 {
    UInt64(address.bits) | UInt64(weight) << 32 | (isLocal ? 1 : 0) << 48 | scope.rawValue << 49
  }
}

/// What is known about a name.
enum NameRecord: Hashable, Sendable {
  /// There are names below it only.
  case nothing
  /// A container's name, or several ones'.
  case addresses([NameAddress], BalancingPolicy)
  /// The name of an address, which this name stands for.
  case pointer(DomainName)

  /// What distinguishes them in a table.
  enum Kind: UInt64 {
    case nothing = 1
    case addresses = 2
    case pointer = 3
  }

  /// What a table has first of the record: from the lowest bits on, 8 each for the words of the
  /// name, the kind, the balancing and the bytes of a pointer's name; then 32 for the number of
  /// `values`.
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

  /// What the record says: a word for each address, or a name, the first byte lowest.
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
