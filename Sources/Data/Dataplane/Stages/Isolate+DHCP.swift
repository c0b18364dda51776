// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Tables
internal import Wire

// An isolated port can be a DHCP client, but no server or relay on the overlay, as with the DHCP
// snooping of a switch (RFC 2131, RFC 8415). Policies apply to these packets as to any others.
extension IsolateStage {
  /// The UDP ports to which DHCP messages are sent.
  private enum DHCPPort {
    static var server: UInt16 { 67 }
    static var client: UInt16 { 68 }
    static var ipv6Client: UInt16 { 546 }
    static var ipv6Server: UInt16 { 547 }
  }

  /// Offsets in a BOOTP message.
  private enum BOOTPLayout {
    static var clientAddress: Int { 12 }
    static var relayAddress: Int { 24 }
    static var clientMAC: Int { 28 }
    static var cookie: Int { 236 }
    static var options: Int { 240 }
  }

  private static var udpHeaderLength: Int { 8 }

  /// Whether a byte-swapped port number is that of a DHCP server or client.
  @inline(__always)
  static func isDHCP(swappedPort: UInt16) -> Bool {
    (swappedPort &- DHCPPort.server.byteSwapped) & ~0x100 == 0
  }

  /// Returns the destination port if an IPv4 packet has a UDP header.
  private static func udpPort(ofIPv4 packet: Span<UInt8>) -> UInt16? {
    guard packet.count >= 20, packet[9] == 17, packet.loadUInt16(at: 6) & 0x1FFF == 0 else {
      return nil
    }
    let start: Int = Int(packet[0] & 15) &* 4
    return start &+ 4 <= packet.count ? packet.loadUInt16(at: start &+ 2) : nil
  }

  private static func udpPort(of packet: IPv6HeaderChain, in bytes: Span<UInt8>) -> UInt16? {
    guard packet.transport == 17, !packet.isLater, packet.payload &+ 4 <= bytes.count else {
      return nil
    }
    return bytes.loadUInt16(at: packet.payload &+ 2)
  }

  /// Whether a client without an address has sent an IPv4 packet. Such a packet belongs to no
  /// subnet, and isolated ports have no use for it.
  static func isRequestWithoutAddress(_ packet: Span<UInt8>) -> Bool {
    udpPort(ofIPv4: packet) == DHCPPort.server && packet.loadUInt32(at: 12) == 0
  }

  /// Returns nil if the port may send an IPv4 packet, which has at least 20 bytes.
  static func rejectionReason(
    toIPv4 packet: Span<UInt8>, _ link: LinkDetails, _ own: PortIsolation,
    _ snapshot: ForwardingSnapshot
  ) -> DropReason? {
    let source: UInt32 = packet.loadUInt32(at: 12)
    let destination: UInt32 = packet.loadUInt32(at: 16)
    let isOwn: Bool = snapshot.has(source, own.addresses)
    guard let port: UInt16 = udpPort(ofIPv4: packet), isDHCP(swappedPort: port.byteSwapped) else {
      return isOwn ? nil : .addressSpoofed
    }
    // A server or relay may work for other networks.
    if isOwn, destination >> 28 < 0xE, link.isForHost(snapshot),
      !snapshot.matches(UInt64(destination), snapshot.isolationParameters.subnets)
    {
      return nil
    }
    // A port whose first address has been withdrawn has all ones in its place.
    let isAsking: Bool =
      source == 0 && destination == .max && link.receiver.bits == 0xFFFF_FFFF_FFFF
      && own.address != .max
    guard isOwn || isAsking, port == DHCPPort.server, !link.isGSO,
      let header = IPv4Header(packet), !header.isFragment,
      header.headerLength &+ udpHeaderLength &+ BOOTPLayout.options <= header.totalLength
    else { return .addressSpoofed }
    let datagram: Span<UInt8> = packet.extracting(header.headerLength..<header.totalLength)
    guard datagram.loadUInt16(at: 0) == DHCPPort.client,
      Int(datagram.loadUInt16(at: 4)) == datagram.count
    else { return .addressSpoofed }
    return rejectionReason(
      toRequest: datagram.extracting(droppingFirst: udpHeaderLength), own, snapshot)
  }

  /// Returns nil if a BOOTP message is a request of the port itself.
  private static func rejectionReason(
    toRequest message: Span<UInt8>, _ own: PortIsolation, _ snapshot: ForwardingSnapshot
  ) -> DropReason? {
    let claimed: UInt32 = message.loadUInt32(at: BOOTPLayout.clientAddress)
    // A request from Ethernet that has passed no relay.
    guard message.loadUInt32(at: 0) == 0x0101_0600,
      message.loadUInt32(at: BOOTPLayout.relayAddress) == 0,
      message.loadUInt32(at: BOOTPLayout.cookie) == 0x6382_5363,
      claimed == 0 || snapshot.has(claimed, own.addresses)
    else { return .addressSpoofed }
    guard isOwnMAC(in: message, at: BOOTPLayout.clientMAC, own) else { return .macSpoofed }
    var place: Int = BOOTPLayout.options
    while place < message.count, message[place] != 255 {
      let code: UInt8 = message[place]
      place &+= 1
      // Padding has no length.
      if code == 0 { continue }
      guard place < message.count, place &+ Int(message[place]) < message.count else {
        return .addressSpoofed
      }
      let length = Int(message[place])
      // Option 82 is a relay's (RFC 3046), and option 52 could hide it in other fields.
      if code == 82 || code == 52 { return .addressSpoofed }
      // Servers prefer the client identifier to the MAC address.
      if code == 61, length == 7, message[place &+ 1] == 1,
        !isOwnMAC(in: message, at: place &+ 2, own)
      {
        return .macSpoofed
      }
      place &+= 1 &+ length
    }
    return nil
  }

  private static func isOwnMAC(in bytes: Span<UInt8>, at place: Int, _ own: PortIsolation) -> Bool {
    SnapshotTableKey.station(bytes.loadMACAddress(at: place)) == own.station
  }

  /// Whether an IPv6 packet is a message of a DHCPv6 server or relay that stays on the overlay.
  static func posesAsServer(
    _ packet: IPv6HeaderChain, in bytes: Span<UInt8>, _ link: LinkDetails,
    _ snapshot: ForwardingSnapshot
  ) -> Bool {
    guard let port: UInt16 = udpPort(of: packet, in: bytes),
      port == DHCPPort.ipv6Client || port == DHCPPort.ipv6Server
    else { return false }
    if packet.destination.isUnicast, !packet.isRouted,
      owner(of: packet.destination, snapshot) == nil,
      link.isForHost(snapshot)
    {
      return false
    }
    let start: Int = packet.payload &+ udpHeaderLength
    guard port == DHCPPort.ipv6Server, !link.isGSO, start < packet.end else { return true }
    // RELAY-FORW and RELAY-REPL.
    return bytes[start] == 12 || bytes[start] == 13
  }

  /// Whether a DHCPv6 server answers one client. No isolated port can send such a packet.
  static func isServerAnswer(_ packet: IPv6HeaderChain, in bytes: Span<UInt8>) -> Bool {
    udpPort(of: packet, in: bytes) == DHCPPort.ipv6Client && !packet.destination.isMulticast
  }

  /// What the checks of a packet need to know about its frame.
  struct LinkDetails: BitwiseCopyable {
    let receiver: MACAddress
    /// Only the first datagram of a GSO packet could be checked.
    let isGSO: Bool

    fileprivate func isForHost(_ snapshot: ForwardingSnapshot) -> Bool {
      snapshot.location(of: receiver) == snapshot.isolationParameters.gateway
    }
  }
}
