// SPDX-License-Identifier: Apache-2.0

public import Foundation

/// The Ethernet frames of a pcap file, in the order of the recording.
public struct Capture: Sendable {
  /// A frame with its time since the first one.
  public struct Frame: Sendable {
    public let microseconds: Int
    public let bytes: [UInt8]
  }

  public struct Failure: Error, CustomStringConvertible {
    public let description: String
  }

  public let frames: [Frame]

  /// The recordings in `Fixtures/captures`.
  public static let names = [
    "weave-v2-plain", "weave-v2-encrypted", "weave-v1-plain", "weave-v1-encrypted",
  ]

  public static var directory: URL {
    URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
      .appending(path: "Fixtures/captures")
  }

  /// Loads a capture fixture by name, without the extension.
  public init(named name: String) throws {
    try self.init(pcap: Array(Data(contentsOf: Capture.directory.appending(path: "\(name).pcap"))))
  }

  /// Parses a little-endian pcap file of Ethernet frames.
  public init(pcap: [UInt8]) throws(Failure) {
    guard pcap.count >= 24, pcap[20] == 1, [0xA1B2_C3D4, 0xA1B2_3C4D].contains(word(pcap, 0)) else {
      throw Failure(description: "this is no little-endian pcap file of Ethernet frames")
    }
    let perMicrosecond = word(pcap, 0) == 0xA1B2_C3D4 ? 1 : 1000
    var frames: [Frame] = []
    var start: Int?
    var offset = 24
    while offset < pcap.count {
      guard offset + 16 <= pcap.count, offset + 16 + word(pcap, offset + 8) <= pcap.count else {
        throw Failure(description: "the pcap file ends within frame \(frames.count)")
      }
      let time = word(pcap, offset) * 1_000_000 + word(pcap, offset + 4) / perMicrosecond
      let end = offset + 16 + word(pcap, offset + 8)
      frames.append(
        Frame(microseconds: time - (start ?? time), bytes: Array(pcap[offset + 16..<end])))
      start = start ?? time
      offset = end
    }
    self.frames = frames
  }

  /// The IPv4 packets, without reassembly.
  public var packets: [CapturedPacket] { frames.compactMap(CapturedPacket.init) }

  /// The reassembled UDP datagrams; incomplete ones are omitted.
  public var datagrams: [CapturedDatagram] { CapturedDatagram.reassembled(from: packets) }

  /// The TCP connections whose SYN was captured.
  public var sessions: [CapturedSession] { CapturedSession.reassembled(from: packets) }
}

/// Reads a little-endian 32-bit integer.
private func word(_ bytes: [UInt8], _ offset: Int) -> Int {
  bytes[offset..<offset + 4].reversed().reduce(0) { $0 << 8 | Int($1) }
}
