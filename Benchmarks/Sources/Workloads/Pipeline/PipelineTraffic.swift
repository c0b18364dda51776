// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Inet
import Wire

/// A forwarding path through the switch.
package enum PipelinePath: String, CaseIterable, Sendable {
  /// From a container to remote endpoints.
  case encapsulate
  /// From remote endpoints to a container.
  case decapsulate
  /// Between two local ports.
  case local
}

/// The addresses in a pipeline benchmark. A few near MAC addresses are on the first port. The far
/// ones are spread evenly over remote endpoints, or are on the second port.
enum PipelineTopology {
  /// The number of MAC addresses on the first port.
  static let nearCount = 16
  /// The number of remote endpoints.
  static let endpointCount = 64
  static let network = VirtualNetwork(bits: 7)
  static let vxlanPort: UInt16 = 4789
  static let ownMAC = MACAddress(bits: 0x02_00_00_00_AA_00)
  static let ownAddress = IPv4Address(bits: 0xC612_00FE)

  static func nearMAC(_ number: Int) -> MACAddress {
    MACAddress(bits: 0x02_00_00_01_00_00 + UInt64(number))
  }

  static func farMAC(_ number: Int) -> MACAddress {
    MACAddress(bits: 0x02_00_01_00_00_00 + UInt64(number))
  }

  static func endpointMAC(_ number: Int) -> MACAddress {
    MACAddress(bits: 0x02_00_00_00_BB_00 + UInt64(number))
  }

  /// An address of the range for benchmarks (RFC 2544, 198.18.0.0/15).
  static func endpointAddress(_ number: Int) -> IPv4Address {
    IPv4Address(bits: 0xC612_0100 + UInt32(number))
  }
}

/// Generates frames for one path, with random MAC addresses and flows.
struct PipelineTraffic {
  private let way: PipelinePath
  private let farCount: Int
  private var random: SeededRandom
  /// The current frame, which `advance()` rewrites in place.
  private(set) var bytes: [UInt8]
  private let envelopes: [VXLANTemplate]
  private let size: Int

  /// The UDP source port's offset in the inner frame.
  private static let sourcePortOffset = 34

  /// `size` is the inner frame size in bytes.
  init(_ way: PipelinePath, size: Int, farCount: Int, seed: UInt64) {
    self.way = way
    self.size = size
    self.farCount = farCount
    random = SeededRandom(seed: seed)
    let offset = way == .decapsulate ? VXLANTemplate.length : 0
    bytes = [UInt8](repeating: 0, count: offset + size)
    envelopes =
      way == .decapsulate ? (0..<PipelineTopology.endpointCount).map(PipelineTraffic.envelope) : []
    var span = bytes.mutableSpan
    EthernetFields(
      destination: PipelineTopology.nearMAC(0), source: PipelineTopology.nearMAC(0),
      etherType: .ipv4
    ).encode(into: &span, at: offset)
    IPv4Fields(
      source: IPv4Address(bits: 0x0A20_0001), destination: IPv4Address(bits: 0x0A20_0002),
      protocolNumber: IPProtocol.udp, payloadLength: size - 34
    ).encode(into: &span, at: offset + 14)
    UDPFields(sourcePort: 0, destinationPort: 9, length: UInt16(size - 34))
      .encode(into: &span, at: offset + 34)
  }

  /// Turns `bytes` into the next frame.
  mutating func advance() {
    let near = PipelineTopology.nearMAC(random.number(below: PipelineTopology.nearCount))
    let number = random.number(below: farCount)
    let far = PipelineTopology.farMAC(number)
    let flow = UInt16(truncatingIfNeeded: random.next())
    let isInbound = way == .decapsulate
    let length = size
    let offset = isInbound ? VXLANTemplate.length : 0
    let envelope = isInbound ? envelopes[number % PipelineTopology.endpointCount] : nil
    var span = bytes.mutableSpan
    span.store(isInbound ? near : far, at: offset)
    span.store(isInbound ? far : near, at: offset + 6)
    span.store(flow, at: offset + PipelineTraffic.sourcePortOffset)
    guard let envelope else { return }
    var header = span._mutatingExtracting(first: VXLANTemplate.length)
    envelope.write(into: &header, innerLength: length, sourcePort: flow | 0xC000)
  }

  private static func envelope(_ endpoint: Int) -> VXLANTemplate {
    VXLANTemplate(
      sourceMAC: PipelineTopology.endpointMAC(endpoint), destinationMAC: PipelineTopology.ownMAC,
      source: PipelineTopology.endpointAddress(endpoint), destination: PipelineTopology.ownAddress,
      destinationPort: PipelineTopology.vxlanPort, network: PipelineTopology.network)
  }
}
