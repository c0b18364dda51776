// SPDX-License-Identifier: Apache-2.0

internal import Mesh
package import Inet
package import Membership

/// A limited host, or an open invitation for one, with what it was given.
package struct LimitedHost: Equatable, Sendable {
  package typealias Network = Grant.Network

  package let nickname: String
  /// Nil until the host has joined.
  package let peer: PeerName?
  /// The ID of the grant, and the first 24 bits of the host's MAC addresses.
  package let macPrefix: UInt32
  /// Whether this host is the limited one.
  package let isLocal: Bool
  package var networks: [Network]

  package var subnets: [IPv4Prefix] { networks.map(\.subnet) }
  package var blocks: [IPv4Prefix] { networks.map(\.block) }

  /// The MAC address of the host's weft0.
  package var gateway: MACAddress { MACAddress(bits: UInt64(macPrefix) << 24) }

  package func owns(_ address: IPv4Address) -> Bool { blocks.contains { $0.contains(address) } }

  /// Whether `@name` in a label means this host.
  package func isNamed(_ name: String) -> Bool { nickname == name || peer?.description == name }
}

/// A part of what a limited host and a full member tell each other in place of gossip. The raw
/// values are sent.
package enum ViewPart: UInt8, CaseIterable, Sendable {
  /// From a member: the roster and the host's grant.
  case membership = 1
  /// From a member: containers, services and imports. From the limited host: its own addresses.
  case records
  /// From either: the DNS names of its containers in the granted networks.
  case names
  /// From a permanent member: the roster with the ephemeral hosts.
  case ephemeralHosts
}

extension EventOutbox {
  /// Counts and logs a refused unicast between a limited host and a full member.
  package mutating func refuseUnicast(from peer: PeerName, problem: String) {
    send(.peers(.mesh(.refuseUnicast(from: peer, problem: problem))))
  }
}

extension Enrolment {
  /// Returns the hosts that have a grant at Unix time `now`, sorted.
  package func limitedHosts(now: Int) -> [LimitedHost] {
    let members: Set<HostIdentity> = host.isLimited ? [host] : roster.members
    return grantees(now: now).sorted { ($0.value, $0.key) < ($1.value, $1.key) }.map {
      id, nickname in
      LimitedHost(
        nickname: nickname, peer: members.filter { $0.grant == id }.map(\.name).min(),
        macPrefix: id,
        isLocal: host.isLimited, networks: grants[id]?.networks ?? [])
    }
  }
}

extension ControlPlaneOptions {
  /// The first 24 bits of a limited host's MAC addresses; nil on any other host.
  package var macPrefix: UInt32? { enrolment?.host.grant }

  package var isLimited: Bool { macPrefix != nil }
}

extension MACAddress {
  /// Replaces the first 24 bits, unless `prefix` is nil.
  package func withPrefix(_ prefix: UInt32?) -> MACAddress {
    prefix.map { MACAddress(bits: UInt64($0) << 24 | bits & 0xFF_FFFF) } ?? self
  }
}
