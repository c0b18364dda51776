// SPDX-License-Identifier: Apache-2.0

package import Reports

/// The body of `POST /captures`: copy frames as pcapng.
package struct CaptureRequest: StrictRequest {
  /// Frames that come in or leave at these ports; with neither ports nor peers, all that come in.
  package var ports: [String] = []
  /// Frames from and to these hosts.
  package var peers: [String] = []
  /// Classic BPF for Ethernet, as `tcpdump -ddd` prints it; empty: all frames.
  package var filter: [[UInt32]] = []
  /// Bytes of each frame at most; nil: all.
  package var snapLength: Int?
  /// Frames after which it ends; nil: it has to be ended.
  package var count: Int?

  /// Ports and peers of one capture at most.
  package static let placeCountMax: Int = 16
  /// Instructions of a filter at most.
  package static let filterLengthMax: Int = 512
  /// The longest `snapLength`, and tcpdump's usual one.
  package static let snapLengthMax: Int = 262_144

  /// Every JSON key and what it accepts.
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

  /// For all frames.
  package init() {}

  /// Decodes a request; a key that is no field is refused with a `RequestError`.
  package init(from decoder: any Decoder) throws {
    try Self.rejectUnknownFields(decoder)
    let values = try decoder.container(keyedBy: CodingKeys.self)
    ports = try values.decodeIfPresent([String].self, forKey: .ports) ?? []
    peers = try values.decodeIfPresent([String].self, forKey: .peers) ?? []
    filter = try values.decodeIfPresent([[UInt32]].self, forKey: .filter) ?? []
    snapLength = try values.decodeIfPresent(Int.self, forKey: .snapLength)
    count = try values.decodeIfPresent(Int.self, forKey: .count)
  }

  /// Checks everything that can be known from the request alone.
  package func check() throws(RequestError) {
    func validationError(_ message: String, _ field: String) -> RequestError {
      RequestError(message, field: field, accepted: Self.accepted(field))
    }
    guard ports.count + peers.count <= Self.placeCountMax else {
      throw validationError("there are too many ports and peers", "ports")
    }
    for (field, names) in [("ports", ports), ("peers", peers)] {
      guard names.allSatisfy({ 1...512 ~= $0.utf8.count && TerminalSanitiser.line($0) == $0 })
      else {
        throw validationError("one of the \(field) has no usable name", field)
      }
    }
    guard filter.count <= Self.filterLengthMax else {
      throw validationError("the filter has \(filter.count) instructions", "filter")
    }
    guard filter.allSatisfy({ $0.count == 4 && $0[0...2].allSatisfy { $0 <= 255 } }) else {
      throw validationError("the filter has an invalid instruction", "filter")
    }
    // Loads of the kernel's ancillary data, and jumps backwards, would take no frame in silence.
    let isBeyond: Bool = filter.contains { one in
      let isLoad: Bool = one[0] & 6 == 0 && [0x20, 0x40, 0xA0].contains(one[0] & 0xE0)
      return (isLoad || one[0] == 5) && one[3] > 0xFFFF
    }
    guard !isBeyond else {
      throw validationError(
        "the filter uses an unsupported feature, such as inbound or protochain", "filter")
    }
    if let snapLength, !(14...Self.snapLengthMax ~= snapLength) {
      throw validationError("frames cannot be cut to \(snapLength) bytes", "snap_length")
    }
    if let count, count < 1 { throw validationError("\(count) frames cannot be captured", "count") }
  }

  /// Each instruction of a checked filter as `struct sock_filter`, with its first byte lowest.
  package var program: [UInt64] {
    (filter.isEmpty ? [[6, 0, 0, 1]] : filter).map { (one: [UInt32]) -> UInt64 in
      let low: UInt32 = one[0] | one[1] << 16 | one[2] << 24
      return UInt64(one[3]) << 32 | UInt64(low)
    }
  }
}

/// How far a capture is.
package struct CaptureReport: Codable, Equatable, Sendable {
  /// What its paths have.
  package var id: String
  /// Frames that have been fetched.
  package var frames: UInt64 = 0
  /// Frames that are missing, as they came faster than they were fetched.
  package var lost: UInt64 = 0
  /// Whether it has ended, and all of it has been fetched.
  package var ended: Bool = false

  /// That of one which has just begun.
  package init(id: String) { self.id = id }
}
