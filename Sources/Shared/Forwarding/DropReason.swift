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
    case .sourceNotStation: "its source address is a group address or all zeros"
    case .samePort: "its destination is behind the port it came from"
    case .splitHorizon: "came from an endpoint and its destination is behind an endpoint"
    case .nobodyToFloodTo: "flooded, and nobody else is there to receive it"
    case .outerNotUDP: "the outer packet is not UDP over IP"
    case .outerMalformed: "the outer headers' lengths do not fit the packet"
    case .outerChecksumWrong: "a checksum of the outer headers is wrong"
    case .outerFragment: "the outer packet is a fragment"
    case .networkFlagMissing: "the VXLAN header does not carry a network identifier"
    case .innerTooShort: "the frame inside is shorter than an Ethernet header"
    case .endpointUnknown: "no endpoint or neighbour sends from this address with this identifier"
    case .peerUnknown: "a short number or a name in it belongs to no peer of the mesh"
    case .meshLoop: "it went in a circle through the mesh"
    case .sleeveMalformed: "a sleeve datagram is too short, or ends within a record"
    case .notAuthentic: "a sealed packet does not open with the link's key"
    case .replayed: "a sealed packet was opened before, or is too old to tell"
    case .notSealed: "it came in clear from a neighbour whose frames have to be sealed"
    case .securityUnknown: "an ESP packet that belongs to no neighbour, or makes no sense inside"
    case .keyMissing: "no key is there yet to seal it with, or it has no numbers left"
    case .specialMisplaced: "a heartbeat or test that is not from the neighbour itself for us"
    case .controlRingFull: "the ring of reports to the control plane is full"
    case .piecesMissing: "a long frame's pieces do not fit together, or no chunk was left for one"
    case .nextHopUnresolved: "the endpoint's next hop is not resolved"
    case .tooLongForUnderlay: "with outer headers it is longer than the underlay's MTU"
    case .tooLongForPort: "it is longer than the MTU of the port it goes to"
    case .portGone: "the port it goes to is being removed"
    case .transmitRingFull: "the port's TX ring is full"
    case .noFrameForCopy: "no free frame was left for a copy"
    case .handOverRingFull: "the ring to the worker that serves the port it goes to is full"
    case .faultInjected: "lost on purpose, as the port it came from has faults"
    case .linkLocal: "it is for the link itself, as spanning tree and LLDP are"
    case .nestedTag: "it is within a VLAN and has a tag of its own"
    case .macSpoofed: "an isolated container sent it with a MAC address that is not its own"
    case .addressSpoofed: "an isolated container sent it for an IP address that it was not given"
    case .etherTypeRefused: "an isolated container sent a protocol that [isolation] does not pass"
    case .otherSubnet: "it goes to an isolated container that shares no subnet with its sender"
    case .policyRefused: "a policy refuses its connection"
    case .connectionTableFull: "it opens a connection, and its share of the conntrack table is full"
    case .noReplica: "it goes to a service's address, and no replica is behind that port"
    case .descriptorInvalid: "a memif client described a buffer that cannot be used"
    case .linkDown: "the port it goes to has no client, guest or link"
    case .congestionWithoutECN: "it was marked for congestion on the way, and does not use ECN"
    }
  }

  /// The name used in status, JSON and metrics.
  public var identifier: String { String(describing: self) }
}
