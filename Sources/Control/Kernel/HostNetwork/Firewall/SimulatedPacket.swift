// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The first packet of a hypothetical connection, for firewall simulation. Nil fields are unknown.
package struct SimulatedPacket: Equatable, Sendable {
  /// The packet's path through the host.
  package enum Direction: Sendable {
    case input, forward, output

    /// The netfilter hooks on this path, in order.
    var hooks: [String] {
      switch self {
      case .input: ["prerouting", "input"]
      case .forward: ["prerouting", "forward", "postrouting"]
      case .output: ["output", "postrouting"]
      }
    }
  }

  package let direction: Direction
  /// UDP if true, otherwise TCP.
  package let isUDP: Bool
  /// The destination port; nil if unknown.
  package let port: UInt16?
  /// The input interface's name; empty if there is none, nil if unknown.
  var input: String?
  /// The output interface's name; empty if there is none, nil if unknown.
  var output: String?
  /// The range of possible source addresses.
  package var source: IPv4Prefix?
  /// The range of possible destination addresses.
  package var destination: IPv4Prefix?
  /// Whether the packet is IPv6, whose addresses are always treated as unknown.
  package var isIPv6: Bool = false
  /// Whether DNAT has been applied.
  var isTranslated: Bool = false

  /// `interface` is the output interface for `.output`, and the input interface otherwise.
  package init(_ direction: Direction, by interface: String?, isUDP: Bool, port: UInt16?) {
    self.direction = direction
    self.isUDP = isUDP
    self.port = port
    input = direction == .output ? "" : interface
    output = direction == .output ? interface : direction == .input ? "" : nil
  }

  var transport: String { isUDP ? "udp" : "tcp" }
}

/// A firewall rule in a form common to nftables and iptables.
struct ChainRule: Equatable {
  /// The action for a packet that meets all conditions.
  enum Action: Equatable {
    case accept, refuse, `return`
    case jump(String)
    case goto(String)
    /// Continue with the next rule.
    case next
    /// The verdict comes from userspace or from an unreadable map.
    case unknown
  }

  /// Packet fields matched by name.
  enum StringField { case input, output, transport, family, state, status, destinationType }

  /// Packet fields matched by numeric range.
  enum NumericField { case port, source, destination }

  enum Condition: Equatable {
    /// Matches any of the names. A trailing `*` is a wildcard.
    case word(StringField, [String], isNegated: Bool = false)
    case number(NumericField, [ClosedRange<UInt32>], isNegated: Bool = false)
    /// A condition that cannot be evaluated on a `SimulatedPacket`.
    case unknown
  }

  var conditions: [Condition] = []
  var action: Action = .next
  /// The nftables rule handle.
  var handle: UInt64 = 0
  var comment: String?
}

extension ChainRule.Condition {
  /// Whether the condition selects specific destination ports.
  var namesPort: Bool { if case .number(.port, _, false) = self { true } else { false } }

  /// Evaluates the condition. Returns nil if the result depends on an unknown field.
  func holds(for packet: SimulatedPacket) -> Bool? {
    switch self {
    case .word(let word, let names, let isNegated):
      guard let own = packet[word] else {
        // An unknown interface is never loopback.
        return names == ["lo"] ? isNegated : nil
      }
      return isNegated
        != names.contains { $0.hasSuffix("*") ? own.hasPrefix($0.dropLast()) : own == $0 }
    case .number(let number, let ranges, let isNegated):
      guard number == .port || !packet.isIPv6 else { return false }
      guard let own = packet[number] else {
        // An unknown address is neither multicast nor loopback.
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
  /// The prefix as a numeric address range.
  var numbers: ClosedRange<UInt32> { network.bits...(network.bits | ~mask) }
}

extension ClosedRange<UInt32> {
  fileprivate var isLoopback: Bool { lowerBound >> 24 == 127 && upperBound >> 24 == 127 }
}
