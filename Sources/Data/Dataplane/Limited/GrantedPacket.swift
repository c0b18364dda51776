// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Inet
import Wire

/// The fields of a frame on which a grant decides. An IPv6 address counts as its IPv4 owner.
struct GrantedPacket: BitwiseCopyable {
  enum Kind: BitwiseCopyable {
    /// ARP or neighbour discovery.
    case resolution
    /// TCP without an opening SYN, or an echo reply.
    case continuation
    /// An ICMP error. The ends and the protocol are those of a reply to the quoted packet.
    case error
    case other
  }

  struct End: BitwiseCopyable {
    /// Nil for an IPv6 address outside the cluster, or for none in address resolution.
    var address: IPv4Address?
    /// Nil in a later fragment.
    var port: UInt16?
  }

  private(set) var kind: Kind = .resolution
  private(set) var source = End()
  private(set) var destination = End()
  /// The IP source of an error or advertisement, whose `source` is the address that it is about.
  private(set) var reporter: IPv4Address?
  private(set) var transport: UInt8 = 0
  /// Whether the destination is an `OnLinkIPv6` address, whose prefix nothing has checked.
  private(set) var isOnLink: Bool = false
  /// Whether this is a solicitation from one of countless addresses, such as a link-local one.
  private(set) var addsNeighbour: Bool = false

  /// Returns nil for what no grant covers: other protocols, tags, multicast, source routing, router
  /// advertisements and redirects.
  @inline(never)
  init?(_ frame: Span<UInt8>, prefix: ContainerIPv6Prefix?) {
    guard frame.count >= EthernetHeader.length &+ 20 else { return nil }
    let isValid: Bool =
      switch frame.loadUInt16(at: 12) {
      case 0x0800: parseIPv4(frame)
      case 0x0806: parseARP(frame)
      case 0x86DD: parseIPv6(frame, prefix: prefix)
      default: false
      }
    guard isValid, kind == .resolution || frame[0] & 1 == 0 else { return nil }
  }

  private mutating func parseARP(_ frame: Span<UInt8>) -> Bool {
    guard frame.count >= 42, frame.loadUInt48(at: 14) == 0x0001_0800_0604,
      frame.loadUInt48(at: 22) == frame.loadUInt48(at: 6),
      frame[0] & 1 == 0 || frame.loadUInt48(at: 0) == 0xFFFF_FFFF_FFFF
    else { return false }
    // A probe comes from 0.0.0.0 (RFC 5227, section 2.1.1), and its reply goes there.
    if frame.loadUInt32(at: 28) != 0 { source.address = frame.loadIPv4Address(at: 28) }
    if frame.loadUInt32(at: 38) != 0 { destination.address = frame.loadIPv4Address(at: 38) }
    return true
  }

  private mutating func parseIPv4(_ frame: Span<UInt8>) -> Bool {
    guard frame[14] == 0x45, let flow = FlowTuple(frame, at: 14), flow.source.address.isUnicast
    else { return false }
    (source.address, destination.address) = (flow.source.address, flow.destination.address)
    take(flow, transport: flow.transport)
    guard flow.isICMP, !flow.isLater else { return true }
    guard flow.isError else { return takeEcho(frame[flow.payload], request: 8, reply: 0) }
    guard let quoted = FlowTuple(frame, at: flow.payload &+ 8, isQuoted: true) else { return false }
    take(quoted: quoted, transport: quoted.transport)
    // An error about a packet to another host would end or slow that connection.
    (reporter, source.address) = (source.address, quoted.destination.address)
    return quoted.source.address == flow.destination.address
  }

  private mutating func parseIPv6(_ frame: Span<UInt8>, prefix: ContainerIPv6Prefix?) -> Bool {
    let none = IPv4Address(bits: 0)
    guard let prefix, let packet = IPv6HeaderChain(frame, at: 14),
      let flow = FlowTuple(packet, in: frame, at: 14, as: (none, none))
    else { return false }
    source.address = prefix.owner(of: packet.source)
    destination.address = prefix.owner(of: packet.destination)
    isOnLink = OnLinkIPv6.owner(of: packet.destination) != nil
    if let message = NDPMessage(packet, in: frame) { return take(message, packet, frame, prefix) }
    guard source.address != nil || packet.source.isUnicast,
      isOnLink || OnLinkIPv6.owner(of: packet.source) == nil
    else { return false }
    take(flow, transport: packet.transport)
    guard flow.isICMP, !flow.isLater else { return true }
    guard flow.isError else { return takeEcho(frame[flow.payload], request: 128, reply: 129) }
    guard let inner = IPv6HeaderChain(frame, at: flow.payload &+ 8),
      let quoted = FlowTuple(
        inner, in: frame, at: flow.payload &+ 8, as: (none, none), isQuoted: true)
    else { return false }
    take(quoted: quoted, transport: inner.transport)
    (reporter, source.address) = (source.address, prefix.owner(of: inner.destination))
    return inner.source == packet.destination
  }

  private mutating func take(
    _ message: NDPMessage, _ packet: IPv6HeaderChain, _ frame: Span<UInt8>,
    _ prefix: ContainerIPv6Prefix
  ) -> Bool {
    let sender: MACAddress = frame.loadMACAddress(at: 6)
    guard let target: IPv4Address = prefix.owner(of: message.target),
      message.station ?? sender == sender, frame[0] & 1 == 0 || frame.loadUInt16(at: 0) == 0x3333,
      source.address != nil || packet.source == .unspecified
        || packet.source == OnLinkIPv6.linkLocalAddress(of: sender)
    else { return false }
    // A host would route a message to any other destination.
    guard message.isSolicitation else {
      (reporter, source.address) = (source.address, target)
      return !packet.destination.isUnicast || destination.address != nil
    }
    destination.address = target
    addsNeighbour = packet.source != .unspecified && prefix.embedded(in: packet.source) == nil
    // Duplicate address detection claims the target (RFC 4862, section 5.4.3).
    if packet.source == .unspecified { source.address = target }
    return packet.destination.isMulticast || packet.destination == message.target
  }

  private mutating func take(_ flow: FlowTuple, transport: UInt8) {
    self.transport = transport
    kind = flow.isTCP && !flow.isLater && !flow.isOpening ? .continuation : .other
    if !flow.isLater { (source.port, destination.port) = (flow.source.port, flow.destination.port) }
  }

  private mutating func take(quoted: FlowTuple, transport: UInt8) {
    (kind, self.transport) = (.error, transport)
    (source.port, destination.port) = (quoted.destination.port, quoted.source.port)
  }

  private mutating func takeEcho(_ type: UInt8, request: UInt8, reply: UInt8) -> Bool {
    if type == reply { kind = .continuation }
    return type == request || type == reply
  }
}

extension ContainerIPv6Prefix {
  fileprivate func owner(of address: IPv6Address) -> IPv4Address? {
    embedded(in: address) ?? OnLinkIPv6.owner(of: address)
  }
}
