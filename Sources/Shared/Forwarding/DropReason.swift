// SPDX-License-Identifier: Apache-2.0

/// Why a worker dropped a frame. Each reason has a counter and a description.
public enum DropReason: UInt8, CaseIterable, Sendable, BitwiseCopyable {
  /// Shorter than an Ethernet header.
  case frameTooShort
  /// The source address is a group address or all zeros (IEEE 802.3, 3.2.3).
  case sourceNotStation
  /// The destination is behind the port the frame came from.
  case samePort
  /// Source and destination are both behind static VTEPs, which reach each other directly.
  case splitHorizon
  /// A flooded frame has no recipients.
  case nobodyToFloodTo
  /// The outer packet is not UDP over IP.
  case outerNotUDP
  /// The outer packet is truncated or has inconsistent lengths.
  case outerMalformed
  /// The outer IPv4 checksum is wrong, or a DPDK NIC reported a bad UDP checksum.
  case outerChecksumWrong
  case outerFragment
  /// The VXLAN header lacks the I flag (RFC 7348, section 5).
  case networkFlagMissing
  /// The inner frame is shorter than an Ethernet header.
  case innerTooShort
  /// No static VTEP matches the source address and VNI, or the sender is not a mesh neighbour.
  case endpointUnknown
  /// The source or destination peer is unknown, or this host has no short ID.
  case peerUnknown
  /// A local frame returned over the mesh, or a relayed frame would go back to its previous hop.
  case meshLoop
  /// A sleeve datagram is too short or ends inside a record.
  case sleeveMalformed
  /// Authentication failed: the packet was modified, used another key or was not encrypted.
  case notAuthentic
  /// An encrypted packet is a duplicate or is older than the replay window.
  case replayed
  /// Unencrypted VXLAN arrived from a neighbour that must encrypt, or a relayed unicast frame
  /// lacks end-to-end encryption.
  case notSealed
  /// An ESP packet has an unknown SPI or a malformed payload.
  case securityUnknown
  /// The neighbour has no transmit key yet, or the key's sequence numbers are exhausted.
  case keyMissing
  /// A heartbeat or probe did not come directly from a neighbour to this host.
  case specialMisplaced
  /// The ring of reports to the control plane is full.
  case controlRingFull
  /// A multi-buffer frame is inconsistent, or no chunk was free for it.
  case piecesMissing
  /// The endpoint's next hop has no known MAC address yet.
  case nextHopUnresolved
  /// The encapsulated frame exceeds the underlay MTU.
  case tooLongForUnderlay
  /// The frame exceeds the egress port's MTU.
  case tooLongForPort
  /// The egress port is being removed.
  case portGone
  /// The TX ring is full: the receiving side does not keep up.
  case transmitRingFull
  /// No chunk was free for a copy, such as for flooding or a handoff.
  case noFrameForCopy
  /// The handoff ring to the egress port's worker is full.
  case handOverRingFull
  /// Fault injection on the ingress port dropped the frame.
  case faultInjected
  /// A link-local control frame, such as STP or LLDP.
  case linkLocal
  /// A frame inside a VLAN has a second tag, which could allow VLAN hopping.
  case nestedTag
  /// An isolated container used a MAC address that is not its own.
  case macSpoofed
  /// An isolated container used an IP address that is not its own.
  case addressSpoofed
  /// An isolated container used an EtherType that is not allowed.
  case etherTypeRefused
  /// The destination is isolated and shares no subnet with the source.
  case otherSubnet
  /// A policy on the source or destination port denies the connection.
  case policyRefused
  /// A new connection exceeds the conntrack table's capacity or its quota.
  case connectionTableFull
  /// The destination is a service with no replica for that port.
  case noReplica
  /// A memif client supplied an out-of-bounds buffer or an oversized frame.
  case descriptorInvalid
  /// The egress port has no client, guest or carrier.
  case linkDown
  /// A relay has marked an envelope with CE, but the frame inside is not ECN-capable.
  case congestionWithoutECN
  /// The worker is overloaded, and the sender floods more than its share.
  case floodLimited
  /// A frame from or to a limited host is outside the networks and addresses of its grant.
  case notGranted
  /// A queue stays long, and the frame's flow is among those that fill it.
  case queueTooLong
  /// A frame from a kernel-bypass underlay lacks the tag of the underlay's VLAN.
  case otherVLAN
  /// A local port has sent an IGMP or MLD report that is truncated or has a wrong checksum.
  case groupReportMalformed

  /// A human-readable explanation.
  public var sentence: String {
    switch self {
    case .frameTooShort: "shorter than an Ethernet header"
    case .sourceNotStation: "the source MAC address is multicast or all zeros"
    case .samePort: "the destination is on the ingress port"
    case .splitHorizon: "split horizon: source and destination are both remote endpoints"
    case .nobodyToFloodTo: "no other port or host wants the flood"
    case .outerNotUDP: "the outer packet is not UDP over IP"
    case .outerMalformed: "invalid length in the outer headers"
    case .outerChecksumWrong: "bad checksum in the outer headers"
    case .outerFragment: "the outer packet is a fragment"
    case .networkFlagMissing: "the VXLAN header has no VNI"
    case .innerTooShort: "the inner frame is shorter than an Ethernet header"
    case .endpointUnknown: "no endpoint or neighbour matches the source address and VNI"
    case .peerUnknown: "unknown peer name or short ID"
    case .meshLoop: "forwarding loop in the mesh"
    case .sleeveMalformed: "truncated sleeve datagram"
    case .notAuthentic: "an encrypted packet failed authentication"
    case .replayed: "an encrypted packet was replayed or is outside the replay window"
    case .notSealed: "unencrypted packet from a neighbour that must encrypt"
    case .securityUnknown: "an ESP packet has an unknown SPI or a malformed payload"
    case .keyMissing: "no encryption key yet, or its sequence numbers are exhausted"
    case .specialMisplaced: "a heartbeat or MTU probe has the wrong source or destination peer"
    case .controlRingFull: "the report ring to the control plane is full"
    case .piecesMissing: "a multi-buffer frame is inconsistent, or no buffer was free"
    case .nextHopUnresolved: "the endpoint's next hop is not resolved"
    case .tooLongForUnderlay: "exceeds the underlay MTU after encapsulation"
    case .tooLongForPort: "exceeds the MTU of the egress port"
    case .portGone: "the egress port is being removed"
    case .transmitRingFull: "the port's TX ring is full"
    case .noFrameForCopy: "no free buffer for a copy"
    case .handOverRingFull: "the handoff ring to the egress port's worker is full"
    case .faultInjected: "dropped by fault injection on the ingress port"
    case .linkLocal: "link-local control frame, such as STP or LLDP"
    case .otherVLAN: "untagged, or of another VLAN than underlay.vlan"
    case .groupReportMalformed: "an IGMP or MLD report is truncated or has a wrong checksum"
    case .nestedTag: "tagged frame inside a VLAN"
    case .macSpoofed: "an isolated container used a MAC address that is not its own"
    case .addressSpoofed: "an isolated container used an IP address that is not its own"
    case .etherTypeRefused: "an isolated container used a protocol that [isolation] does not allow"
    case .otherSubnet: "the destination is isolated and shares no subnet with the source"
    case .policyRefused: "denied by a policy"
    case .connectionTableFull: "a new connection exceeds its conntrack quota"
    case .noReplica: "the service has no replica for that port"
    case .descriptorInvalid: "invalid buffer descriptor from a memif client"
    case .linkDown: "the egress port has no client, guest or link"
    case .congestionWithoutECN: "congestion mark on a packet that is not ECN-capable"
    case .floodLimited: "the worker is overloaded, and the sender floods more than its share"
    case .notGranted: "outside the networks and addresses that a limited host was given"
    case .queueTooLong: "slows down a flow that keeps a queue long; normal at full load"
    }
  }

  /// The name used in status, JSON and metrics.
  public var identifier: String { String(describing: self) }
}
