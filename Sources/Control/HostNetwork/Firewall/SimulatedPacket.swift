// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The first packet of a connection, as far as it can be told beforehand; what is nil is not known.
package struct SimulatedPacket: Equatable, Sendable {
  /// Its way through the host.
  package enum Direction: Sendable {
    case input, forward, output

    /// The hooks of netfilter that it passes, in their order.
    var hooks: [String] {
      switch self {
      case .input: ["prerouting", "input"]
      case .forward: ["prerouting", "forward", "postrouting"]
      case .output: ["output", "postrouting"]
      }
    }
  }

  /// Its way through the host.
  package let direction: Direction
  /// Whether it is one of UDP, and not of TCP.
  package let isUDP: Bool
  /// Its destination port.
  package let port: UInt16?
  /// The interface that it comes by.
  var input: String?
  /// The interface that it leaves by.
  var output: String?
  /// The addresses that it may come from.
  package var source: IPv4Prefix?
  /// The addresses that it may go to.
  package var destination: IPv4Prefix?
  /// Whether it is of IPv6; then its addresses are not known.
  package var isIPv6: Bool = false
  /// Whether its destination was translated (DNAT).
  var isTranslated: Bool = false

  /// One that leaves by `interface` if it is the host's own, and else comes by it.
  package init(_ direction: Direction, by interface: String?, isUDP: Bool, port: UInt16?) {
    self.direction = direction
    self.isUDP = isUDP
    self.port = port
    input = direction == .output ? "" : interface
    output = direction == .output ? interface : direction == .input ? "" : nil
  }

  /// `tcp` or `udp`.
  var transport: String { isUDP ? "udp" : "tcp" }
}

/// A rule of the host's packet filter, in the same form for nftables and for iptables.
struct ChainRule: Equatable {
  /// What becomes of a packet that meets all conditions.
  enum Action: Equatable {
    case accept, refuse, `return`
    case jump(String)
    case goto(String)
    /// It goes on to the next rule.
    case next
    /// A program or a map decides.
    case unknown
  }

  /// What a packet has a name for.
  enum StringField { case input, output, transport, family, state, status, destinationType }

  /// What it has a number for.
  enum NumericField { case port, source, destination }

  /// What a rule asks.
  enum Condition: Equatable {
    /// Whether it is among these names; one that ends in `*` stands for all that begin so.
    case word(StringField, [String], isNegated: Bool = false)
    case number(NumericField, [ClosedRange<UInt32>], isNegated: Bool = false)
    /// Something that a `SimulatedPacket` does not say.
    case unknown
  }

  var conditions: [Condition] = []
  var action: Action = .next
  /// By it nftables knows the rule.
  var handle: UInt64 = 0
  var comment: String?
}

extension ChainRule.Condition {
  /// Whether it names destination ports.
  var namesPort: Bool { if case .number(.port, _, false) = self { true } else { false } }

  /// Whether a packet meets it; nil if that depends on what is not known.
  func holds(for packet: SimulatedPacket) -> Bool? {
    switch self {
    case .word(let word, let names, let isNegated):
      guard let own = packet[word] else {
        // Whichever interface it is, other hosts are not behind the loopback.
        return names == ["lo"] ? isNegated : nil
      }
      return isNegated
        != names.contains { $0.hasSuffix("*") ? own.hasPrefix($0.dropLast()) : own == $0 }
    case .number(let number, let ranges, let isNegated):
      guard number == .port || !packet.isIPv6 else { return false }
      guard let own = packet[number] else {
        // It is neither to a group, nor of the loopback.
        let isApart = ranges.allSatisfy { $0.lowerBound >> 28 >= 14 || $0.isLoopback }
        return number != .port && isApart ? isNegated : nil
      }
      if ranges.contains(where: { own.clamped(to: $0) == own }) { return !isNegated }
      return ranges.contains { $0.overlaps(own) } ? nil : isNegated
    case .unknown: return nil
    }
  }
}

extension SimulatedPacket {
  fileprivate subscript(word: ChainRule.StringField) -> String? {
    switch word {
    case .input: input
    case .output: output
    case .transport: transport
    case .family: isIPv6 ? "ipv6" : "ipv4"
    case .state: "new"
    case .status: isTranslated ? "dnat" : ""
    case .destinationType: direction == .input ? "local" : "unicast"
    }
  }

  fileprivate subscript(number: ChainRule.NumericField) -> ClosedRange<UInt32>? {
    switch number {
    case .port: port.map { UInt32($0)...UInt32($0) }
    case .source: source?.numbers
    case .destination: destination?.numbers
    }
  }
}

extension IPv4Prefix {
  /// Its addresses, as rules compare them.
  var numbers: ClosedRange<UInt32> { network.bits...(network.bits | ~mask) }
}

extension ClosedRange<UInt32> {
  fileprivate var isLoopback: Bool { lowerBound >> 24 == 127 && upperBound >> 24 == 127 }
}
