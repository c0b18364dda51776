// SPDX-License-Identifier: Apache-2.0

package import Inet

/// Where the host itself, and machines outside, enter a service of the cluster.
package struct Entrance: Equatable, Sendable {
  /// How a new connection finds its target; the words are those of nft(8).
  package enum Choice: String, Sendable {
    /// In turn.
    case roundRobin = "numgen inc"
    /// By chance.
    case random = "numgen random"
    /// By the client's address and port.
    case connectionHash = "jhash ip saddr . th sport"
    /// By the client's address.
    case clientHash = "jhash ip saddr"
  }

  /// Nil: every address of the host.
  package let address: IPv4Address?
  /// Where clients connect.
  package let port: UInt16
  /// Whether it is one of UDP, and not of TCP.
  package let isUDP: Bool
  /// Who gets the connections, with weights above 0; without one they are refused.
  package var targets: [SocketAddress: UInt16] = [:]
  /// How one is found.
  package var choice: Choice = .roundRobin
  /// Whether targets see the addresses of machines outside, as they answer through this host.
  package var keepsSource: Bool = false

  /// One that leads nowhere yet.
  package init(_ address: IPv4Address?, port: UInt16, isUDP: Bool) {
    self.address = address
    self.port = port
    self.isUDP = isUDP
  }

  /// What no other one may have, as an element of a set.
  package var key: String { "\(address.map { "\($0) . " } ?? "")\(transport) . \(port)" }

  fileprivate var transport: String { isUDP ? "udp" : "tcp" }

  /// What matches a translated connection whose client asked for it.
  fileprivate var asked: String {
    "ct status dnat meta l4proto \(transport) ct original proto-dst \(port)"
      + (address.map { " ct original ip daddr \($0)" } ?? "")
  }

  /// Each rule takes its share of what those before it have left.
  fileprivate var rules: [String] {
    var rest = targets.values.reduce(0) { $0 + Int($1) }
    let ordered = targets.sorted { ($0.key.address, $0.key.port) < ($1.key.address, $1.key.port) }
    return ordered.map { target, weight in
      defer { rest -= Int(weight) }
      let seed = choice == .roundRobin || choice == .random ? "" : " seed \(target.address.bits)"
      let share = rest == weight ? "" : "\(choice.rawValue) mod \(rest)\(seed) < \(weight) "
      return "meta l4proto \(transport) \(share)dnat to \(target)"
    }
  }
}

// In the words of nft(8). A connection finds its entrance's chain by one look into a map.
extension [Entrance] {
  private static let port: String = "meta l4proto . th dport"
  private static let socket: String = "ip daddr . \(port)"

  /// One for each.
  var chains: [String] {
    enumerated().map { "chain entrance\($0) {\n\($1.rules.joined(separator: "\n"))\n}\n" }
  }

  /// The rules that lead into these chains.
  var jumps: [String] {
    let local = "ip daddr != 127.0.0.0/8 fib daddr type local \(Self.port)"
    return [(Self.socket, true), (local, false)].flatMap { start, hasAddress in
      let chosen = enumerated().filter { ($1.address != nil) == hasAddress }
      return Self.match("\(start) vmap", chosen.map { "\($1.key) : jump entrance\($0)" })
    }
  }

  /// The rules for addresses without a target; the kernel refuses a port of the host by itself.
  var refusals: [String] {
    let closed = filter { $0.address != nil && $0.targets.isEmpty }
    return Self.match("ct state new \(Self.socket)", closed.map(\.key)).map { "\($0) reject" }
  }

  /// What matches the connections that have entered.
  var entered: [String] {
    let targets = flatMap { one in
      one.targets.keys.map { "\($0.address) . \(one.transport) . \($0.port)" }
    }
    return Self.match("ct status dnat \(Self.socket)", Set(targets).sorted())
  }

  /// What matches the connections that have entered and go to one of `addresses`.
  ///
  /// It goes by what the client asked for, as others may lead to the same target. There is a rule
  /// for each, as libnftables 1.0.6 cannot list a set that is keyed by the original port and more.
  func entered(towards addresses: Set<IPv4Address>) -> [String] {
    flatMap { one in
      let targets = Set(one.targets.keys.map(\.address)).intersection(addresses).sorted()
      return Self.match("\(one.asked) ip daddr", targets.map(\.description))
    }
  }

  /// The rules that leave connections from outside their sources.
  var exemptions: [String] {
    filter(\.keepsSource).map { "\(FirewallRules.fromOutside) \($0.asked) return" }
  }

  private static func match(_ start: String, _ elements: [String]) -> [String] {
    elements.isEmpty ? [] : ["\(start) { \(elements.joined(separator: ", ")) }"]
  }
}
