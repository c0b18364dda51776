// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Wire

/// What a flooded frame is, as far as that decides who wants it.
enum FloodKind: BitwiseCopyable {
  /// A frame for everybody, such as an announcement, a probe or link-local multicast.
  case other
  case unknownUnicast
  /// An ARP request or a neighbour solicitation, by the IPv4 addresses that stand for its ends.
  case resolution(target: UInt32, sender: UInt32)
  case broadcast(source: UInt32)
  /// Multicast beyond the link's scope.
  case group(UnderlayAddress)
  /// An IGMP or MLD report.
  case report
  /// An IGMP or MLD query, or a PIM message, with its destination.
  case routing(UnderlayAddress)

  @inline(never)
  init(_ frame: Span<UInt8>, _ snapshot: ForwardingSnapshot) {
    guard frame[0] & 1 != 0 else {
      self = .unknownUnicast
      return
    }
    switch frame.count >= 42 ? frame.loadUInt16(at: 12) : 0 {
    case 0x0806: self = Self.kind(ofARP: frame)
    case 0x0800: self = Self.kind(ofIPv4: frame)
    case 0x86DD: self = Self.kind(ofIPv6: frame, snapshot)
    default: self = .other
    }
  }

  /// Whether the sender is trying to reach one machine, as opposed to informing many.
  var seeksHost: Bool {
    switch self {
    case .unknownUnicast, .resolution: true
    default: false
    }
  }

  private static var pim: UInt8 { 103 }

  private static func kind(ofARP frame: Span<UInt8>) -> FloodKind {
    let (sender, target): (UInt32, UInt32) = (frame.loadUInt32(at: 28), frame.loadUInt32(at: 38))
    let isRequest: Bool = frame.loadUInt64(at: 14) == 0x0001_0800_0604_0001
    return isRequest && sender != 0 && sender != target
      ? .resolution(target: target, sender: sender) : .other
  }

  private static func kind(ofIPv4 frame: Span<UInt8>) -> FloodKind {
    let source: UInt32 = frame.loadUInt32(at: 26)
    let destination = UnderlayAddress(frame.loadIPv4Address(at: 30))
    guard destination.isMulticast else {
      return frame.loadMACAddress(at: 0) == .broadcast && source != 0
        ? .broadcast(source: source) : .other
    }
    let message: GroupMessage? = frame[23] == 2 ? GroupMessage(ipv4: frame, at: 14) : nil
    // The first buffer of a jumbo frame does not hold the whole report.
    let isJumbo: Bool = frame[23] == 2 && Int(frame.loadUInt16(at: 16)) &+ 14 > frame.count
    if message == .report || isJumbo { return .report }
    if message == .query || frame[23] == pim { return .routing(destination) }
    return destination.isSnoopedGroup ? .group(destination) : .other
  }

  private static func kind(ofIPv6 frame: Span<UInt8>, _ snapshot: ForwardingSnapshot) -> FloodKind {
    guard snapshot.floods.has(FloodTable.Key(.ipv6)), let packet = IPv6HeaderChain(frame, at: 14)
    else { return .other }
    let destination = UnderlayAddress(packet.destination)
    let message: GroupMessage? = GroupMessage(packet, in: frame)
    if message == .report { return .report }
    if message == .query || packet.transport == pim { return .routing(destination) }
    if packet.destination.isMulticast, destination.isSnoopedGroup { return .group(destination) }
    guard packet.source != .unspecified, let solicitation = NDPMessage(packet, in: frame),
      solicitation.isSolicitation,
      let target: IPv4Address = IsolateStage.owner(of: solicitation.target, snapshot)
    else { return .other }
    let sender: IPv4Address = IsolateStage.owner(of: packet.source, snapshot) ?? target
    return .resolution(target: target.bits, sender: sender.bits)
  }
}
