// SPDX-License-Identifier: Apache-2.0

package import APICore

/// The body of `POST /captures`, which starts a packet capture.
package struct CaptureRequest: StrictRequest {
  /// The containers or interfaces to capture on, in both directions. With no ports or peers, all
  /// received frames are captured.
  package var ports: [String] = []
  /// The remote hosts whose traffic is captured.
  package var peers: [String] = []
  /// A classic BPF filter for Ethernet, as printed by `tcpdump -ddd`. Empty matches all frames.
  package var filter: [[UInt32]] = []
  /// The maximum bytes captured per frame; nil for whole frames.
  package var snapLength: Int?
  /// The number of frames to capture; nil to run until stopped.
  package var count: Int?

  /// The maximum number of ports and peers combined.
  package static let placeCountMax: Int = 16
  /// In BPF instructions.
  package static let filterLengthMax: Int = 512
  /// Matches tcpdump's default snap length.
  package static let snapLengthMax: Int = 262_144

  package static let fields: [(name: String, accepted: String)] = [
    ("ports", "containers by name, address or pod, or interfaces; with peers \(placeCountMax)"),
    ("peers", "peers by name or nickname, or endpoints by address; with ports \(placeCountMax)"),
    ("filter", "up to \(filterLengthMax) classic BPF instructions, each [code, jt, jf, k]"),
    ("snap_length", "a number of bytes, 14 to \(snapLengthMax)"),
    ("count", "a frame count of at least 1"),
  ]

  private enum CodingKeys: String, CodingKey {
    case ports, peers, filter, count
    case snapLength = "snap_length"
  }

  package init() {}

  package init(from decoder: any Decoder) throws {
    let values = try decoder.container(keyedBy: CodingKeys.self)
    ports = try values.decodeIfPresent([String].self, forKey: .ports) ?? []
    peers = try values.decodeIfPresent([String].self, forKey: .peers) ?? []
    filter = try values.decodeIfPresent([[UInt32]].self, forKey: .filter) ?? []
    snapLength = try values.decodeIfPresent(Int.self, forKey: .snapLength)
    count = try values.decodeIfPresent(Int.self, forKey: .count)
  }

  /// Validates the request without consulting host state.
  package func check() throws(RequestValidationError) {
    guard ports.count + peers.count <= Self.placeCountMax else {
      throw Self.invalid("ports", "there are too many ports and peers")
    }
    for (field, names) in [("ports", ports), ("peers", peers)] {
      guard names.allSatisfy({ 1...512 ~= $0.utf8.count && TerminalSanitiser.line($0) == $0 })
      else {
        throw Self.invalid(field, "one of the \(field) has no usable name")
      }
    }
    guard filter.count <= Self.filterLengthMax else {
      throw Self.invalid("filter", "the filter has \(filter.count) instructions")
    }
    guard filter.allSatisfy({ $0.count == 4 && $0[0...2].allSatisfy { $0 <= 255 } }) else {
      throw Self.invalid("filter", "the filter has an invalid instruction")
    }
    // Ancillary loads and backward jumps would silently match nothing.
    let isBeyond: Bool = filter.contains { one in
      let isLoad: Bool = one[0] & 6 == 0 && [0x20, 0x40, 0xA0].contains(one[0] & 0xE0)
      return (isLoad || one[0] == 5) && one[3] > 0xFFFF
    }
    guard !isBeyond else {
      throw Self.invalid(
        "filter", "the filter uses an unsupported feature, such as inbound or protochain")
    }
    if let snapLength, !(14...Self.snapLengthMax ~= snapLength) {
      throw Self.invalid("snap_length", "frames cannot be cut to \(snapLength) bytes")
    }
    if let count, count < 1 { throw Self.invalid("count", "\(count) frames cannot be captured") }
  }

  /// The filter as little-endian `struct sock_filter` values. Valid only after `check()`.
  package var program: [UInt64] {
    (filter.isEmpty ? [[6, 0, 0, 1]] : filter).map { (one: [UInt32]) -> UInt64 in
      let low: UInt32 = one[0] | one[1] << 16 | one[2] << 24
      return UInt64(one[3]) << 32 | UInt64(low)
    }
  }
}

/// The progress of a packet capture.
package struct CaptureReport: Codable, Equatable, Sendable {
  /// The `{id}` in the capture's API paths.
  package var id: String
  /// The number of frames fetched so far.
  package var frames: UInt64 = 0
  /// The number of frames lost to buffer overflow.
  package var lost: UInt64 = 0
  /// Whether the capture has stopped and been fetched completely.
  package var ended: Bool = false

  package init(id: String) { self.id = id }
}
