// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Inet
internal import Tables
internal import Wire

/// Enforces anti-spoofing and subnet isolation for containers (docs/how-to/host.md).
///
/// The kernel fast path (`bpf/isolation.h`) forwards only frames that this stage would allow.
public enum IsolateStage {
  /// Drops frames that an access port may not send. Runs before the learn stage.
  @inline(never)
  public static func admit(
    _ batch: inout Batch, memory: inout FrameMemory, snapshot: ForwardingSnapshot
  ) {
    let origin = Location(bits: batch.origins[0])
    guard let own = snapshot.guard(of: origin.port) else {
      guard origin == snapshot.isolationParameters.gateway else { return }
      let addresses: BitPatternRange = snapshot.isolationParameters.gatewayAddresses
      for row in batch.rows where batch.verdicts[row].isByAddress {
        selectARPSender(of: batch.frames[row], among: addresses, &memory, snapshot)
      }
      return
    }
    let address = own.address.byteSwapped
    // Usually all frames pass. A loop without calls keeps its values in registers.
    let end: Int = batch.rows.upperBound
    var first: Int = 0
    while first < end, batch.sourceKeys[first] == own.station,
      isPlainIPv4(batch.frames[first], memory, from: address)
    { first &+= 1 }
    for row in first..<end where batch.verdicts[row].isByAddress {
      let frame = batch.frames[row]
      if batch.sourceKeys[row] != own.station {
        batch.verdicts[row] = .drop(.macSpoofed)
      } else if !isPlainIPv4(frame, memory, from: address) {
        let isGSO: Bool = batch.isGSO
        if let reason = rejectionReason(to: memory.bytes(of: frame), isGSO: isGSO, own, snapshot) {
          batch.verdicts[row] = .drop(reason)
        } else {
          selectARPSender(of: frame, among: own.addresses, &memory, snapshot)
        }
      }
    }
  }

  /// Makes an ARP request come from the port's address in the target's most specific subnet.
  ///
  /// With nested subnets, Linux uses the interface's first address whose subnet contains the
  /// target. An isolated target in the inner subnet would not receive that request.
  @inline(never)
  private static func selectARPSender(
    of frame: Frame, among addresses: BitPatternRange, _ memory: inout FrameMemory,
    _ snapshot: ForwardingSnapshot
  ) {
    guard frame.length >= 42 else { return }
    var bytes = memory.mutableBytes(at: frame.address, length: 42)
    guard bytes.span.loadUInt16(at: 12) == arp,
      bytes.span.loadUInt64(at: 14) == 0x0001_0800_0604_0001
    else { return }
    let sender: UInt32 = bytes.span.loadUInt32(at: 28)
    let target = UInt64(bytes.span.loadUInt32(at: 38))
    var best = BitPattern(value: 0, mask: 0)
    for place in addresses.places(of: snapshot.patterns.count) {
      let subnet: BitPattern = snapshot.patterns[place]
      if subnet.matches(target), subnet.mask > best.mask { best = subnet }
    }
    guard !best.matches(UInt64(sender)), snapshot.has(sender, addresses) else { return }
    bytes.store(IPv4Address(bits: UInt32(truncatingIfNeeded: best.value)), at: 28)
  }

  /// Drops frames that their egress port may not receive. Runs after the lookup stage.
  @inline(never)
  public static func confine(
    _ batch: inout Batch, memory: borrowing FrameMemory, snapshot: ForwardingSnapshot
  ) {
    // Consecutive frames usually go to the same port.
    var (verdict, address, mask): (Verdict, UInt32, UInt32) = (.undecided, 0, 0)
    for row in batch.rows where batch.verdicts[row].isForPort {
      let (frame, port) = (batch.frames[row], Location(bits: batch.verdicts[row].bits).port)
      if batch.verdicts[row] != verdict {
        verdict = batch.verdicts[row]
        let own = snapshot.guard(of: port)
        (address, mask) = (own?.address.byteSwapped ?? 0, own?.mask.byteSwapped ?? 0)
      }
      if isIPv4(frame, memory, from: address, mask: mask) { continue }
      if reaches(port, frame, from: Location(bits: batch.origins[row]), memory, snapshot) {
        continue
      }
      batch.verdicts[row] = .drop(.otherSubnet)
    }
  }

  /// Whether a port gets a copy of a flooded frame.
  ///
  /// An isolated port may answer only for its own addresses, so ARP probes for other addresses are
  /// withheld. Every attach in the cluster sends such probes.
  @inline(never)
  static func floods(
    to port: PortIndex, _ frame: Frame, from origin: Location, _ memory: borrowing FrameMemory,
    _ snapshot: ForwardingSnapshot
  ) -> Bool {
    guard let own = snapshot.guard(of: port) else { return true }
    let bytes: Span<UInt8> = memory.bytes(of: frame)
    if bytes.count >= 42, bytes.loadUInt16(at: 12) == arp, bytes.loadUInt32(at: 28) == 0,
      !snapshot.has(bytes.loadUInt32(at: 38), own.addresses)
    {
      return false
    }
    return reaches(port, frame, from: origin, memory, snapshot)
  }

  /// Whether a port may receive a frame.
  @inline(never)
  static func reaches(
    _ port: PortIndex, _ frame: Frame, from origin: Location, _ memory: borrowing FrameMemory,
    _ snapshot: ForwardingSnapshot
  ) -> Bool {
    guard let own = snapshot.guard(of: port), origin != snapshot.isolationParameters.gateway else {
      return true
    }
    let bytes = memory.bytes(of: frame)
    guard let (type, start) = payload(of: bytes) else { return false }
    if type == ipv6 {
      return mayReceive(ipv6: bytes.extracting(droppingFirst: start), own, snapshot)
    }
    let place = start &+ (type == ipv4 ? 12 : 14)
    guard type == ipv4 || type == arp, place &+ 4 <= bytes.count else { return true }
    if type == ipv4, isRequestWithoutAddress(bytes.extracting(droppingFirst: start)) {
      return false
    }
    return snapshot.isNear(bytes.loadUInt32(at: place), to: own)
      || type == ipv4 && GroupMessage(ipv4: bytes, at: start) == .query
  }

  private static var ipv4: UInt16 { 0x0800 }
  private static var arp: UInt16 { 0x0806 }
  private static var ipv6: UInt16 { 0x86DD }

  /// Returns whether a frame is untagged IPv4 from a subnet. `address` and `mask` are byte-swapped.
  @inline(__always)
  private static func isIPv4(
    _ frame: Frame, _ memory: borrowing FrameMemory, from address: UInt32, mask: UInt32
  ) -> Bool {
    guard frame.length >= 34 else { return false }
    let type = UInt16(truncatingIfNeeded: memory.word(of: frame, at: 12))
    let source = UInt32(truncatingIfNeeded: memory.word(of: frame, at: 26))
    return type == ipv4.byteSwapped && (source ^ address) & mask == 0
  }

  /// Returns whether a frame is untagged IPv4 from a byte-swapped address, and cannot be DHCP.
  @inline(__always)
  private static func isPlainIPv4(
    _ frame: Frame, _ memory: borrowing FrameMemory, from address: UInt32
  ) -> Bool {
    // The EtherType, and a header without options.
    frame.length >= 44 && memory.word(of: frame, at: 12) & 0xFF_FFFF == 0x45_0008
      && UInt32(truncatingIfNeeded: memory.word(of: frame, at: 26)) == address
      && !isDHCP(swappedPort: UInt16(truncatingIfNeeded: memory.word(of: frame, at: 36)))
  }

  /// Returns the EtherType and payload offset after up to two VLAN 0 tags, or nil if there are
  /// more.
  ///
  /// Receivers ignore such priority tags (IEEE 802.1Q, table 9-2).
  private static func payload(of bytes: Span<UInt8>) -> (type: UInt16, start: Int)? {
    for tags in 0...2 {
      let start = EthernetHeader.length &+ 4 &* tags
      let type = bytes.loadUInt16(at: start &- 2)
      guard type == 0x8100 || type == 0x88A8, start &+ 4 <= bytes.count,
        bytes.loadUInt16(at: start) & 0xFFF == 0
      else { return (type, start) }
    }
    return nil
  }

  /// Checks a frame whose source MAC is valid. Returns nil if the container may send it.
  @inline(never)
  private static func rejectionReason(
    to bytes: Span<UInt8>, isGSO: Bool, _ own: PortIsolation, _ snapshot: ForwardingSnapshot
  ) -> DropReason? {
    let link = LinkDetails(receiver: bytes.loadMACAddress(at: 0), isGSO: isGSO)
    guard let (type, start) = payload(of: bytes) else { return .etherTypeRefused }
    let packet = bytes.extracting(droppingFirst: start)
    switch type {
    case ipv4:
      guard packet.count >= 20 else { return .addressSpoofed }
      return rejectionReason(toIPv4: packet, link, own, snapshot)
    case arp:
      guard packet.count >= 28, packet.loadUInt32(at: 2) == 0x0800_0604 else {
        return .addressSpoofed
      }
      guard SnapshotTableKey.station(packet.loadMACAddress(at: 8)) == own.station else {
        return .macSpoofed
      }
      // An ARP probe has a zero sender address (RFC 5227, section 2.1.1).
      let sender = packet.loadUInt32(at: 14)
      return sender == 0 || snapshot.has(sender, own.addresses) ? nil : .addressSpoofed
    case ipv6: return rejectionReason(toIPv6: packet, link, own, snapshot)
    default:
      return snapshot.matches(UInt64(type), snapshot.isolationParameters.etherTypes)
        ? nil : .etherTypeRefused
    }
  }
}

extension ForwardingSnapshot {
  /// Nil if the port is not isolated.
  @inline(__always)
  fileprivate func `guard`(of port: PortIndex) -> PortIsolation? {
    guard Int(port.number) < guards.count else { return nil }
    let found = guards[Int(port.number)]
    return found.station == 0 ? nil : found
  }

  /// Returns the network address that an isolated port has for one of its addresses.
  func subnet(of address: UInt32, at port: PortIndex) -> UInt32? {
    guard let own: PortIsolation = self.guard(of: port) else { return nil }
    for place in own.addresses.places(of: patterns.count) where patterns[place].value == address {
      return address & UInt32(truncatingIfNeeded: patterns[place].mask)
    }
    return nil
  }

  /// Returns whether an address is in one of the port's subnets or outside all isolated subnets.
  func isNear(_ address: UInt32, to own: PortIsolation) -> Bool {
    matches(UInt64(address), own.addresses)
      || !matches(UInt64(address), isolationParameters.subnets)
  }

  func matches(_ bits: UInt64, _ list: BitPatternRange) -> Bool {
    for place in list.places(of: patterns.count) where patterns[place].matches(bits) { return true }
    return false
  }

  func has(_ address: UInt32, _ list: BitPatternRange) -> Bool {
    for place in list.places(of: patterns.count) where patterns[place].value == address {
      return true
    }
    return false
  }
}

// An address in the cluster prefix or of `OnLinkIPv6` is checked as its embedded IPv4 address.
// Other link-local addresses belong to no subnet and may be used only for neighbour discovery, MLD
// and DHCPv6.
extension IsolateStage {
  /// Returns nil if the container may send this IPv6 packet.
  static func rejectionReason(
    toIPv6 bytes: Span<UInt8>, _ link: LinkDetails, _ own: PortIsolation,
    _ snapshot: ForwardingSnapshot
  ) -> DropReason? {
    guard let packet = IPv6HeaderChain(bytes, at: 0) else { return .addressSpoofed }
    // Duplicate address detection multicasts from the unspecified address (RFC 4862, section
    // 5.4.2).
    let isAsking: Bool = packet.source == .unspecified && packet.destination.isMulticast
    guard isAsking || isOwn(packet.source, own, snapshot) else { return .addressSpoofed }
    if leavesLink(packet, snapshot), NDPMessage(packet, in: bytes) == nil { return .addressSpoofed }
    if posesAsServer(packet, in: bytes, link, snapshot) { return .addressSpoofed }
    guard packet.transport == 58, !packet.isLater else { return nil }
    // Containers may not send router advertisements or redirects.
    guard let type: UInt8 = packet.messageType(in: bytes), type != 134, type != 137 else {
      return .addressSpoofed
    }
    guard type == 135 || type == 136 else { return nil }
    guard let message = NDPMessage(packet, in: bytes) else {
      return .addressSpoofed
    }
    if let named = message.station, SnapshotTableKey.station(named) != own.station {
      return .macSpoofed
    }
    guard message.isSolicitation else {
      return isOwn(message.target, own, snapshot) ? nil : .addressSpoofed
    }
    // The receiver cannot determine the subnet of a link-local or unspecified source, so check
    // here.
    guard !packet.source.isUnicast,
      let sought: IPv4Address = owner(of: message.target, snapshot)
    else { return nil }
    // A router in another subnet stays reachable: it is solicited again from a packet's own source
    // address.
    return snapshot.isNear(sought.bits, to: own) ? nil : .otherSubnet
  }

  /// Returns whether a container may receive an IPv6 packet that does not come from its host.
  static func mayReceive(
    ipv6 bytes: Span<UInt8>, _ own: PortIsolation, _ snapshot: ForwardingSnapshot
  )
    -> Bool
  {
    guard snapshot.isolationParameters.prefix != nil, bytes.count >= 40
    else {
      return true
    }
    let source = IPv6Address(high: bytes.loadUInt64(at: 8), low: bytes.loadUInt64(at: 16))
    if let short = owner(of: source, snapshot) { return snapshot.isNear(short.bits, to: own) }
    if source.isUnicast { return true }
    guard let packet = IPv6HeaderChain(bytes, at: 0) else { return false }
    if GroupMessage(packet, in: bytes) == .query || isServerAnswer(packet, in: bytes) {
      return true
    }
    guard let message = NDPMessage(packet, in: bytes), message.isSolicitation,
      let sought: IPv4Address = owner(of: message.target, snapshot)
    else { return false }
    return snapshot.has(sought.bits, own.addresses)
  }

  static func owner(of address: IPv6Address, _ snapshot: ForwardingSnapshot) -> IPv4Address? {
    guard let prefix: ContainerIPv6Prefix = snapshot.isolationParameters.prefix else { return nil }
    return prefix.embedded(in: address) ?? OnLinkIPv6.owner(of: address)
  }

  /// Whether a packet from a network's own IPv6 subnet has a destination outside that subnet.
  /// Anti-spoofing verifies only the end of such a source address, so its prefix may be forged.
  private static func leavesLink(_ packet: IPv6HeaderChain, _ snapshot: ForwardingSnapshot) -> Bool
  {
    guard OnLinkIPv6.owner(of: packet.source) != nil, packet.source.isUnicast,
      let prefix: ContainerIPv6Prefix = snapshot.isolationParameters.prefix
    else { return false }
    return prefix.embedded(in: packet.source) == nil
      && !OnLinkIPv6.areNeighbours(packet.source, packet.destination)
  }

  private static func isOwn(
    _ address: IPv6Address, _ own: PortIsolation, _ snapshot: ForwardingSnapshot
  ) -> Bool {
    if let short: IPv4Address = owner(of: address, snapshot) {
      return snapshot.has(short.bits, own.addresses)
    }
    if address == OnLinkIPv6.linkLocalAddress(of: MACAddress(bits: own.station)) { return true }
    return snapshot.matches(address.high, snapshot.isolationParameters.ipv6Prefixes)
  }
}
