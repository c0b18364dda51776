// SPDX-License-Identifier: Apache-2.0

internal import CLinux
package import Inet
internal import Posix
internal import Wire

/// Announces an address's MAC address to a segment (RFC 5227, section 3).
///
/// This updates neighbour caches that still hold the previous owner, and lets switches learn the
/// port.
package enum GratuitousARP {
  /// Announcements are sent twice, because a lost one leaves neighbour caches stale until they
  /// expire.
  package static let count = 2

  /// Sends the announcement out of an interface of the calling thread's namespace.
  package static func announce(
    _ address: IPv4Address, at mac: MACAddress, on interface: InterfaceIndex
  ) throws(HostNetworkError) {
    try send(frame(address, at: mac), on: interface, subject: "gratuitous ARP for \(address)")
  }

  /// Sends an unsolicited neighbour advertisement (RFC 4861, section 7.2.6).
  static func announce(
    _ address: IPv6Address, at mac: MACAddress, on interface: InterfaceIndex
  ) throws(HostNetworkError) {
    var frame: [UInt8] = Array(repeating: 0, count: NDPMessage.frameLength)
    var bytes: MutableSpan<UInt8> = frame.mutableSpan
    NDPMessage.advertise(address, at: mac, into: &bytes)
    try send(frame, on: interface, subject: "the advertisement of \(address)")
  }

  private static func send(
    _ frame: [UInt8], on interface: InterfaceIndex, subject: String
  ) throws(HostNetworkError) {
    let socket = FileDescriptor(
      owning: try shimCall("socket", subject: subject) { clinux_open_packet_socket() })
    let number = socket.rawValue
    for _ in 0..<count {
      try shimCall("sendto", subject: subject) {
        unsafe frame.withUnsafeBytes { bytes in
          unsafe clinux_send_packet(number, interface.rawValue, bytes.baseAddress, bytes.count)
        }
      }
    }
  }

  /// Builds a 42-byte broadcast ARP request for `address` (RFC 826). A probe has a zero sender
  /// address, so that it updates no caches.
  package static func frame(
    _ address: IPv4Address, at mac: MACAddress, isProbe: Bool = false
  ) -> [UInt8] {
    let station = octets(mac.bits, count: 6)
    let owner = octets(UInt64(address.bits), count: 4)
    let ethernet = octets(MACAddress.broadcast.bits, count: 6) + station + [0x08, 0x06]
    // Ethernet, IPv4, address lengths 6 and 4, request.
    let arp: [UInt8] = [0, 1, 0x08, 0, 6, 4, 0, 1]
    let sender = isProbe ? octets(0, count: 4) : owner
    return ethernet + arp + station + sender + octets(0, count: 6) + owner
  }

  private static func octets(_ bits: UInt64, count: Int) -> [UInt8] {
    (0..<count).map { UInt8(truncatingIfNeeded: bits >> UInt64(8 * (count - 1 - $0))) }
  }
}
