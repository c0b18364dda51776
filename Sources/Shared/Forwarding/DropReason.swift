// SPDX-License-Identifier: Apache-2.0

/// Why a frame ended in a worker.
///
/// Each reason is one counter and one sentence.
public enum DropReason: UInt8, CaseIterable, Sendable, BitwiseCopyable {
  /// Shorter than an Ethernet header.
  case frameTooShort
  /// The source address is a group address or all zeros (IEEE 802.3, 3.2.3).
  case sourceNotStation
  /// The destination is behind the port the frame came from.
  case samePort
  /// It came from an endpoint and its destination is behind an endpoint: they reach each other.
  case splitHorizon
  /// A flood that nobody else is there to receive.
  case nobodyToFloodTo
  /// The outer packet is not the UDP that the underlay program lets through.
  case outerNotUDP
  /// The outer headers claim more bytes than there are, or lengths that contradict each other.
  case outerMalformed
  /// The outer IPv4 header's checksum is wrong, or, where a NIC of DPDK checks it, that of UDP.
  case outerChecksumWrong
  /// The outer packet is a fragment.
  case outerFragment
  /// The VXLAN header lacks the I flag (RFC 7348, section 5).
  case networkFlagMissing
  /// The frame inside is shorter than an Ethernet header.
  case innerTooShort
  /// Nobody configured sends from this address with this network identifier, or to the mesh's port
  /// no neighbour does.
  case endpointUnknown
  /// The short number of sender or receiver belongs to no peer of the mesh, or we have none.
  case peerUnknown
  /// A frame of our own came back over the mesh, or one that we relay would go back at once.
  case meshLoop
  /// A datagram of sleeve is too short, or ends within a record.
  case sleeveMalformed
  /// A sealed packet does not open: it was changed on the way, or sealed with another key, or not
  /// sealed at all.
  case notAuthentic
  /// A sealed packet was opened before, or is too old to tell.
  case replayed
  /// VXLAN in clear from a neighbour whose frames have to be sealed.
  case notSealed
  /// An ESP packet whose SPI belongs to no neighbour, or with nothing in it that makes sense.
  case securityUnknown
  /// There is no key yet for what is sent to a neighbour, or it has no numbers left.
  case keyMissing
  /// A frame between the ends of an overlay that is not from the neighbour itself for us.
  case specialMisplaced
  /// The ring of reports to the control plane is full.
  case controlRingFull
  /// The pieces of a long frame are not as the kernel gives them, or no chunk is left for one.
  case piecesMissing
  /// The endpoint's next hop has no known MAC address yet.
  case nextHopUnresolved
  /// With the outer headers the frame is longer than the underlay carries.
  case tooLongForUnderlay
  /// The frame is longer than the port it goes to carries.
  case tooLongForPort
  /// The port the frame goes to is being removed.
  case portGone
  /// The TX ring is full: the receiving side does not keep up.
  case transmitRingFull
  /// No free frame for a copy of a frame that is flooded, or that another worker handed over.
  case noFrameForCopy
  /// The ring to the worker that serves the port it goes to is full.
  case handOverRingFull
  /// The port it came from loses frames on purpose.
  case faultInjected
  /// It is for the link itself, as spanning tree and LLDP are.
  case linkLocal
  /// A frame within a VLAN has a tag of its own, which might lead it into another one.
  case nestedTag
  /// An isolated container sent it with another MAC address than its own.
  case macSpoofed
  /// An isolated container sent IPv4, ARP or IPv6 for an address that it was not given.
  case addressSpoofed
  /// An isolated container sent a protocol that the configuration does not pass.
  case etherTypeRefused
  /// It goes to an isolated container that shares no subnet with its sender.
  case otherSubnet
  /// A rule of its sender's or its receiver's port refuses its connection.
  case policyRefused
  /// It opens a connection for which the table, or its share of it, has no room.
  case connectionTableFull
  /// It goes to a service's address, and no replica is behind that port.
  case noReplica
  /// A client of memif described a buffer that is not in its memory, or a frame that is too long.
  case descriptorInvalid
  /// The port it goes to has no client, guest or link.
  case linkDown
  /// A router marked the outer packet for congestion, and the inner one does not take such marks
  /// (RFC 6040, section 4.2).
  case congestionWithoutECN

  /// What happened, for a person.
  public var sentence: String {
    switch self {
    case .frameTooShort: "shorter than an Ethernet header"
    case .sourceNotStation: "the source MAC address is multicast or all zeros"
    case .samePort: "the destination is on the ingress port"
    case .splitHorizon: "split horizon: source and destination are both remote endpoints"
    case .nobodyToFloodTo: "no other port to flood to"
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
    }
  }

  /// The name used in status, JSON and metrics.
  public var identifier: String { String(describing: self) }
}
