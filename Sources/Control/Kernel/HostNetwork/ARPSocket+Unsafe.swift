// SPDX-License-Identifier: Apache-2.0

// Unsafe here: frames and the socket filter are passed to the kernel only for the duration of a
// call, with their true length.

internal import CLinux
package import Dispatch
internal import Glibc
package import Inet
internal import Wire

/// An ARP packet with the destination of its frame.
package struct ARPMessage: Equatable, Sendable {
  fileprivate let packet: ARPPacket
  package let destination: MACAddress

  package var isRequest: Bool { packet.operation == .request }
  package var senderMAC: MACAddress { packet.senderMAC }
  package var senderAddress: IPv4Address { packet.senderAddress }
  package var targetAddress: IPv4Address { packet.targetAddress }

  /// A request with a zero sender address, which updates no caches (RFC 5227, section 2.1.1).
  package static func probe(
    for address: IPv4Address, from mac: MACAddress, to destination: MACAddress
  ) -> Self {
    Self(
      packet: ARPPacket(request: address, from: mac, address: IPv4Address(bits: 0)),
      destination: destination)
  }

  /// A gratuitous request, which updates all caches (RFC 5227, section 3).
  package static func announcement(of address: IPv4Address, at mac: MACAddress) -> Self {
    Self(packet: ARPPacket(request: address, from: mac, address: address), destination: .broadcast)
  }

  package func reply(from mac: MACAddress) -> Self {
    Self(packet: ARPPacket(replyTo: packet, from: mac), destination: senderMAC)
  }
}

/// Exchanges ARP packets about addresses that the kernel does not have. Closes when released.
package final class ARPSocket {
  /// More addresses are not filtered, as the kernel limits the memory of a socket's filter.
  private static let filteredCountMax: Int = 128
  private static let packetOffset: Int = ARPPacket.frameLength - ARPHeader.length

  /// The `code`, `jt` and `jf` of a little-endian `struct sock_filter`.
  private enum Operation: UInt64 {
    case loadWord = 0x20
    case skipUnlessEqual = 0x0100_0015
    case `return` = 0x06
  }

  package let interface: InterfaceIndex
  private let descriptor: Int32
  private let source: any DispatchSourceRead
  private var addresses: Set<IPv4Address> = []

  /// Calls `receive` on `queue` with the packets that arrive.
  package init(
    on link: Link, queue: DispatchQueue, receive: @escaping @Sendable ([ARPMessage]) -> Void
  ) throws(HostNetworkError) {
    let index: Int32 = link.index.rawValue
    let descriptor: Int32 = try shimCall("socket", subject: "ARP on \(link.name)") {
      clinux_listen_to_arp(index)
    }
    (interface, self.descriptor) = (link.index, descriptor)
    source = DispatchSource.makeReadSource(fileDescriptor: descriptor, queue: queue)
    source.setEventHandler { @Sendable in receive(ARPSocket.read(descriptor)) }
    source.setCancelHandler { @Sendable in close(descriptor) }
    source.activate()
  }

  deinit { source.cancel() }

  /// Receives the requests for these addresses, and the replies to probes.
  package func listen(for wanted: Set<IPv4Address>) throws(HostNetworkError) {
    guard wanted != addresses else { return }
    let accept: UInt64 = Self.instruction(.return, UInt32(ARPPacket.frameLength))
    var steps: [UInt64] = [accept]
    if wanted.count <= Self.filteredCountMax {
      // The target address is at offset 38 of the frame.
      steps = [Self.instruction(.loadWord, 38)]
      for bits in wanted.map(\.bits) + [0] {
        steps += [Self.instruction(.skipUnlessEqual, bits), accept]
      }
      steps.append(Self.instruction(.return, 0))
    }
    let descriptor: Int32 = descriptor
    let result: Int32 = unsafe steps.withUnsafeBufferPointer { buffer in
      // A `struct sock_fprog` of a little-endian machine.
      let program: [Int] = [buffer.count, Int(bitPattern: buffer.baseAddress)]
      let size = socklen_t(2 * MemoryLayout<Int>.size)
      let status: Int32 = unsafe setsockopt(descriptor, SOL_SOCKET, SO_ATTACH_FILTER, program, size)
      return status < 0 ? -errno : 0
    }
    try shimCall("setsockopt", subject: "the filter for ARP") { result }
    addresses = wanted
  }

  private static func instruction(_ operation: Operation, _ operand: UInt32) -> UInt64 {
    operation.rawValue | UInt64(operand) << 32
  }

  package func send(_ message: ARPMessage) throws(HostNetworkError) {
    var frame: [UInt8] = Array(repeating: 0, count: ARPPacket.frameLength)
    var bytes: MutableSpan<UInt8> = frame.mutableSpan
    EthernetFields(destination: message.destination, source: message.senderMAC, etherType: .arp)
      .encode(into: &bytes)
    message.packet.encode(into: &bytes, at: Self.packetOffset)
    let (descriptor, index, complete) = (descriptor, interface.rawValue, frame)
    try shimCall("sendto", subject: "ARP for \(message.targetAddress)") {
      unsafe clinux_send_packet(descriptor, index, complete, complete.count)
    }
  }

  /// Reads a bounded number of frames, so that a flood cannot occupy the queue.
  private static func read(_ descriptor: Int32) -> [ARPMessage] {
    var messages: [ARPMessage] = []
    var frame: [UInt8] = Array(repeating: 0, count: ARPPacket.frameLength)
    for _ in 0..<256 {
      let count: Int = unsafe recv(descriptor, &frame, ARPPacket.frameLength, 0)
      guard count >= 0 else { break }
      let bytes: Span<UInt8> = frame.span
      guard count == ARPPacket.frameLength,
        let header = ARPHeader(bytes.extracting(droppingFirst: Self.packetOffset))
      else { continue }
      messages.append(
        ARPMessage(packet: ARPPacket(header), destination: bytes.loadMACAddress(at: 0)))
    }
    return messages
  }
}
