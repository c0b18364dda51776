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
        unsafe clinux_send_packet(number, interface.rawValue, frame, frame.count)
      }
    }
  }

  /// Builds a 42-byte broadcast ARP request for `address` (RFC 826). A probe has a zero sender
  /// address, so that it updates no caches.
  package static func frame(
    _ address: IPv4Address, at mac: MACAddress, isProbe: Bool = false
  ) -> [UInt8] {
    var frame: [UInt8] = Array(repeating: 0, count: ARPPacket.frameLength)
    var bytes: MutableSpan<UInt8> = frame.mutableSpan
    ARPPacket.gratuitous(sender: mac, address: address, into: &bytes)
    // The sender address follows the Ethernet header, the ARP header and the sender MAC.
    if isProbe { frame.replaceSubrange(28..<32, with: [0, 0, 0, 0]) }
    return frame
  }

  /// Returns an ARP reply from 0.0.0.0, which policies and isolation let pass and its receiver
  /// ignores. A probe would make a receiver give up an address that it is testing (RFC 5227).
  package static func inertFrame(
    to address: IPv4Address, at receiver: MACAddress, from sender: MACAddress
  ) -> [UInt8] {
    var frame: [UInt8] = frame(address, at: sender, isProbe: true)
    var bytes: MutableSpan<UInt8> = frame.mutableSpan
    bytes.store(receiver, at: 0)
    bytes.store(UInt16(2), at: 20)
    bytes.store(receiver, at: 32)
    return frame
  }
}
