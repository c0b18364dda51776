// SPDX-License-Identifier: Apache-2.0

import Inet
import Wire
import Workloads

/// The traffic of a live scenario: one sender, a few receivers, many flows.
///
/// Competitors see the same frames in the same order.
struct TrafficProfile: Sendable {
  /// The inner frame size in bytes, excluding the FCS.
  let size: Int
  let way: TrafficDirection

  static let source = MACAddress(bits: 0x02_00_00_00_00_01)
  static let destinations = (0..<16).map { MACAddress(bits: 0x02_00_00_00_01_00 + UInt64($0)) }
  /// The number of flows.
  static let count: Int = GeneratorRings.frameCount

  private static let firstPort = 10_000
  private static let headersLength = 14 + 20 + 8

  /// The outer headers of packets from the remote host.
  private static let envelope = VXLANTemplate(
    sourceMAC: ForwardingTestbed.remoteMAC, destinationMAC: ForwardingTestbed.wireMAC,
    source: ForwardingTestbed.remoteAddress,
    destination: ForwardingTestbed.hostAddress, destinationPort: 4789,
    network: ForwardingTestbed.network)

  /// The length of a generated frame, including any outer headers.
  var sentLength: Int { way == .decap ? size + VXLANTemplate.length : size }

  /// Writes the frame for flow `number`. `bytes` must have `sentLength` elements.
  func write(_ number: Int, into bytes: inout MutableSpan<UInt8>) {
    guard way == .decap else { return writeInner(number, into: &bytes, at: 0) }
    var header = [UInt8](repeating: 0, count: VXLANTemplate.length)
    var outer = header.mutableSpan
    TrafficProfile.envelope.write(
      into: &outer, innerLength: size, sourcePort: UInt16(50_000 + number))
    for index in header.indices { bytes[index] = header[index] }
    writeInner(number, into: &bytes, at: VXLANTemplate.length)
  }

  /// Verifies a frame received by the sink. Returns its flow index, or nil if it is invalid.
  func flow(of bytes: [UInt8]) -> Int? {
    guard way == .encap else { return flow(ofInner: bytes) }
    guard case .opened(let opened) = parseVXLAN(bytes.span),
      opened.network == ForwardingTestbed.network,
      opened.source.ipv4 == ForwardingTestbed.hostAddress,
      let ethernet = EthernetHeader(bytes.span),
      ethernet.source == ForwardingTestbed.wireMAC,
      ethernet.destination == ForwardingTestbed.remoteMAC,
      let packet = IPv4Header(bytes.span.extracting(14...)),
      packet.destination == ForwardingTestbed.remoteAddress,
      let datagram = UDPHeader(bytes.span.extracting((14 + packet.headerLength)...)),
      datagram.destinationPort == 4789
    else { return nil }
    return flow(
      ofInner: Array(bytes[opened.innerOffset..<(opened.innerOffset + opened.innerLength)]))
  }

  /// Verifies an unencapsulated frame. Returns its flow index, or nil if it is invalid.
  func flow(ofInner frame: [UInt8]) -> Int? {
    guard frame.count == size else { return nil }
    let number = Int(frame[34]) << 8 + Int(frame[35]) - TrafficProfile.firstPort
    guard 0..<TrafficProfile.count ~= number else { return nil }
    var expected = [UInt8](repeating: 0, count: size)
    var bytes = expected.mutableSpan
    writeInner(number, into: &bytes, at: 0)
    return frame == expected ? number : nil
  }

  private func writeInner(_ number: Int, into bytes: inout MutableSpan<UInt8>, at start: Int) {
    let receiver = number % TrafficProfile.destinations.count
    EthernetFields(
      destination: TrafficProfile.destinations[receiver], source: TrafficProfile.source,
      etherType: .ipv4
    ).encode(into: &bytes, at: start)
    IPv4Fields(
      source: IPv4Address(bits: 0x0A20_0001),
      destination: IPv4Address(bits: 0x0A20_0100 + UInt32(receiver)), protocolNumber: 17,
      payloadLength: size - 14 - 20
    ).encode(into: &bytes, at: start + 14)
    UDPFields(
      sourcePort: UInt16(TrafficProfile.firstPort + number), destinationPort: 9,
      length: UInt16(size - 14 - 20)
    ).encode(into: &bytes, at: start + 34)
    for index in TrafficProfile.headersLength..<size {
      bytes[start + index] = UInt8(truncatingIfNeeded: index)
    }
  }
}
