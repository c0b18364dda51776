// SPDX-License-Identifier: Apache-2.0

package import Inet

/// A rule or a part of one. The kernel evaluates statements until one does not match.
package struct NFTRule: Equatable, Sendable {
  private(set) var statements: [NFTStatement]
  private(set) var comment: String?

  package init(_ statements: NFTStatement?...) { self.statements = statements.compactMap(\.self) }

  /// Returns the rule with further statements; nil is skipped.
  package func then(_ statements: NFTStatement?...) -> NFTRule {
    var rule: NFTRule = self
    rule.statements += statements.compactMap(\.self)
    return rule
  }

  package func then(all other: NFTRule) -> NFTRule {
    var rule: NFTRule = self
    rule.statements += other.statements
    return rule
  }

  package func commented(_ comment: String) -> NFTRule {
    var rule: NFTRule = self
    rule.comment = comment
    return rule
  }
}

package enum NFTStatement: Equatable, Sendable {
  /// Matches `.ip` or `.ip6`. In an `inet` or `bridge` table it must precede every field and
  /// value that depends on the IP version.
  case ipVersion(NFTFamily)
  /// The field equals one of the values, or lies within one.
  case matchAny(NFTField, [NFTValue], negated: Bool = false)
  case matchTuples([NFTField], Set<[NFTValue]>)
  /// Matches if the concatenated fields are an element of the named set.
  case lookup([NFTField], in: String, negated: Bool = false)
  /// Matches bytes at an offset from the transport header, ignoring the case of ASCII letters.
  case transportText([UInt8], offset: Int)
  /// The connection is in any of these states.
  case state(Set<NFTConnectionState>)
  /// Matches connections with, or without, destination NAT (`ct status dnat`).
  case wasDNATed, wasNotDNATed
  /// Matches if a counter, a random number or a hash is less than the limit.
  case below(NFTField, UInt32)
  /// Adds the fields' values to a dynamic set or restarts their timeout. No match if it is full.
  case updateTuple(set: String, [NFTField], seconds: Int)
  /// Rewrites an address and the checksums, without conntrack.
  case setSource(NFTValue)
  case setDestination(NFTValue)
  /// Rewrites `.sourcePort` or `.destinationPort` of UDP or TCP, without conntrack.
  case setPort(NFTField, UInt16, isUDP: Bool)
  case setDSCP(UInt8)
  case setMark(UInt32), setConnectionMark(UInt32)
  case snat(NFTNATOperand)
  case dnat(NFTNATOperand, port: NFTNATOperand? = nil)
  case masquerade
  /// Source NAT to a random port of the same address.
  case randomizeSourcePort
  /// Answers with ICMP "port unreachable".
  case reject
  case resetTCP
  case verdict(NFTVerdict)
  /// Applies the verdict that the named map holds for the concatenated fields.
  case verdictMap([NFTField], String)

  package static let accept: Self = .verdict(.accept)
  package static let drop: Self = .verdict(.drop)
  package static let `return`: Self = .verdict(.return)

  package static func jump(_ chain: String) -> Self { .verdict(.jump(chain)) }

  package static func match(_ field: NFTField, _ value: NFTValue) -> Self {
    .matchAny(field, [value])
  }

  package static func match(_ field: NFTField, not value: NFTValue) -> Self {
    .matchAny(field, [value], negated: true)
  }
}

package enum NFTVerdict: Hashable, Sendable {
  case accept, drop, `return`
  case jump(String)
  case goto(String)
}

package enum NFTConnectionState: UInt32, Sendable {
  case invalid = 1
  case established = 2
  case related = 4
  case new = 8
}

/// The source of an address or port for NAT.
package enum NFTNATOperand: Equatable, Sendable {
  case value(NFTValue)
  case field(NFTField)
  /// Looks up the field's value in an anonymous map of these elements.
  case map(NFTField, [NFTElement])
}

/// A property of a packet or its connection.
package enum NFTField: Hashable, Sendable {
  case inputInterface, outputInterface
  case inputIndex, outputIndex
  case source, destination, dscp
  /// Nonzero in all fragments but the first. An unfragmented IPv6 packet matches no value.
  case fragmentOffset
  /// The layer 4 protocol (`meta l4proto`). Match it before a port or an ICMP type.
  case transport
  case sourcePort, destinationPort, icmpType
  /// The SYN and ACK bits of the TCP flags.
  case tcpHandshakeFlags
  /// The length of the TCP header in words of 4 bytes (`tcp doff`).
  case tcpDataOffset
  /// Up to 16 bytes at an offset from the transport header, for comparison with a `.text`.
  case transportText(offset: Int, length: Int)
  /// The IPv4 address that an ARP packet asks for. Match `etherType` before it.
  case arpTarget
  /// `meta protocol`.
  case etherType
  /// The route type of the source or destination address (`fib … type`), such as `.local`.
  case sourceType, destinationType
  /// `fib saddr . iif oif`: 0 unless the route to the source uses the input interface. Linux 5.10
  /// has it only in the prerouting hook.
  case reversePath
  /// The packet's conntrack direction: `.original` or `.reply`.
  case direction
  /// The connection's destination address and port as the client sent them, before NAT.
  case originalDestination, originalPort
  case connectionMark
  /// The gateway of an outgoing packet's route (`rt nexthop`).
  case nextHop
  /// 1 if the receiving socket is bound to no address, and else 0. Without one, no value matches.
  case socketWildcard
  /// A number that increments on each evaluation (`numgen inc`), for round-robin selection.
  case counter(modulus: UInt32)
  case random(modulus: UInt32)
  case hash([NFTField], modulus: UInt32, seed: UInt32)
}

package enum NFTValue: Hashable, Sendable {
  case number(UInt32)
  /// A number that differs between IPv4 and IPv6.
  case versioned(ipv4: UInt32, ipv6: UInt32)
  case ports(ClosedRange<UInt16>)
  /// An interface name. Outside of sets, a trailing `*` matches any suffix.
  case name(String)
  /// Bytes that are compared without their bit 0x20, and so without the case of ASCII letters.
  case text([UInt8])
  case address(IPv4Address)
  case prefix(IPv4Prefix)
  case range(ClosedRange<IPv4Address>)
  case address6(IPv6Address)
  case prefix6(IPv6Prefix)
  case range6(ClosedRange<IPv6Address>)

  package static let tcp: Self = .number(6)
  package static let udp: Self = .number(17)
  package static let sctp: Self = .number(132)
  package static let icmp: Self = .versioned(ipv4: 1, ipv6: 58)
  package static let icmpRedirect: Self = .versioned(ipv4: 5, ipv6: 137)
  package static let unicast: Self = .number(1)
  package static let local: Self = .number(2)
  package static let original: Self = .number(0)
  package static let reply: Self = .number(1)

  package static func port(_ port: UInt16) -> Self { .ports(port...port) }
}
