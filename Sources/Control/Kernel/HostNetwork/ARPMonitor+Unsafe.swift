// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet
internal import Posix

/// The sender IP and MAC addresses of an ARP packet.
package struct ARPClaim: Hashable, Sendable {
  package let address: IPv4Address
  package let mac: MACAddress

  package init(address: IPv4Address, mac: MACAddress) {
    self.address = address
    self.mac = mac
  }

  /// Parses an Ethernet frame. Returns nil unless it is IPv4 ARP with a non-zero sender address.
  package init?(frame: some Collection<UInt8>) {
    let bytes = Array(frame.prefix(42))
    // EtherType, hardware type, protocol type and the two address lengths.
    guard bytes.count == 42, bytes[12..<20] == [0x08, 0x06, 0, 1, 0x08, 0, 6, 4] else {
      return nil
    }
    func number(_ range: Range<Int>) -> UInt64 { bytes[range].reduce(0) { $0 << 8 | UInt64($1) } }
    mac = MACAddress(bits: number(22..<28))
    address = IPv4Address(bits: UInt32(truncatingIfNeeded: number(28..<32)))
    guard address.bits != 0 else { return nil }
  }
}

/// Sends ARP probes and listens for address conflicts (RFC 5227, section 2).
///
/// Unsafe here: frame buffers are passed to the kernel only for the duration of a call, with their
/// true length.
package final class ARPMonitor {
  private static let frameLengthMax: Int = 64

  package let interface: InterfaceIndex
  private let mac: MACAddress
  private let socket: FileDescriptor

  /// Listens on an interface of the calling thread's namespace.
  package init(on link: Link) throws(HostNetworkError) {
    interface = link.index
    mac = link.mac ?? .zero
    let index = link.index.rawValue
    socket = FileDescriptor(
      owning: try shimCall("socket", subject: "ARP on \(link.name)") {
        clinux_listen_to_arp(index)
      })
  }

  /// Sends an ARP probe, which the address's owner answers regardless of subnet.
  package func sendQuery(_ address: IPv4Address) throws(HostNetworkError) {
    try send(GratuitousARP.frame(address, at: mac, isProbe: true))
  }

  package func send(_ frame: [UInt8]) throws(HostNetworkError) {
    // A probe for one of the host's own clients. The switch would not return it to this port.
    if frame.prefix(6) == frame.dropFirst(6).prefix(6) { return TCPProbeSocket.route(frame) }
    let (descriptor, index) = (socket.rawValue, interface.rawValue)
    try shimCall("sendto", subject: "a frame from \(mac)") {
      unsafe clinux_send_packet(descriptor, index, frame, frame.count)
    }
  }

  /// Returns the claims in up to 1024 queued frames, waiting at most `milliseconds` for the first.
  package func claims(waitingFor milliseconds: Int32 = 0) -> Set<ARPClaim> {
    if milliseconds > 0 {
      var wanted = pollfd(fd: socket.rawValue, events: Int16(POLLIN), revents: 0)
      _ = unsafe poll(&wanted, 1, milliseconds)
    }
    var claims: Set<ARPClaim> = []
    var frame = [UInt8](repeating: 0, count: Self.frameLengthMax)
    for _ in 0..<1024 {
      let count: Int = unsafe recv(socket.rawValue, &frame, Self.frameLengthMax, 0)
      guard count >= 0 else { return claims }
      if let claim = ARPClaim(frame: frame.prefix(count)) { claims.insert(claim) }
    }
    return claims
  }
}
