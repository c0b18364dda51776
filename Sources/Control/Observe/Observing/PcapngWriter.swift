// SPDX-License-Identifier: Apache-2.0

import APICore

/// Writes one section of pcapng (draft-ietf-opsawg-pcapng), little-endian, with times in
/// nanoseconds since 1970.
struct PcapngWriter {
  /// A pcapng interface, representing a port or peer.
  struct Interface: Hashable {
    let name: String
    let description: String
  }

  /// The output since the last `take()`.
  private(set) var bytes: [UInt8] = []
  private let snapLength: UInt32
  private var interfaceIDs: [Interface: UInt32] = [:]

  /// Writes the section header and a first interface, which libpcap requires.
  init(host: String, snapLength: Int, first: Interface) {
    self.snapLength = UInt32(clamping: snapLength)
    block(0x0A0D_0D0A) { writer in
      // Byte-order magic, version 1.0 and an unspecified section length.
      for word: UInt32 in [0x1A2B_3C4D, 1, .max, .max] { writer.put(word) }
      writer.option(1, Array(TerminalSanitiser.line("captured on \(host)").utf8))
      writer.option(4, Array("weftd \(Version.text)".utf8))
    }
    _ = number(of: first)
  }

  /// Returns and clears the buffered output.
  mutating func take() -> [UInt8] {
    defer { bytes = [] }
    return bytes
  }

  /// Returns an interface's ID, writing its description block on first use.
  mutating func number(of interface: Interface) -> UInt32 {
    if let known = interfaceIDs[interface] { return known }
    block(1) { writer in
      // LINKTYPE_ETHERNET.
      writer.put(1)
      writer.put(writer.snapLength)
      writer.option(2, Array(TerminalSanitiser.line(interface.name).utf8))
      writer.option(3, Array(TerminalSanitiser.line(interface.description).utf8))
      writer.option(9, [9])
    }
    let number = UInt32(interfaceIDs.count)
    interfaceIDs[interface] = number
    return number
  }

  /// Writes an Enhanced Packet Block. `length` is the frame's size before truncation.
  mutating func write(
    _ frame: [UInt8], length: Int, at interface: UInt32, time: UInt64, isOutbound: Bool,
    comment: String?
  ) {
    block(6) { writer in
      writer.put(interface)
      writer.put(time: time)
      writer.put(UInt32(frame.count))
      writer.put(UInt32(clamping: length))
      writer.put(padded: frame)
      writer.option(2, [isOutbound ? 2 : 1, 0, 0, 0])
      if let comment { writer.option(1, Array(TerminalSanitiser.line(comment).utf8)) }
    }
  }

  /// Writes an Interface Statistics Block that attributes all losses to the first interface.
  mutating func end(at time: UInt64, lost: UInt64) {
    block(5) { writer in
      writer.put(0)
      writer.put(time: time)
      writer.option(5, (0..<8).map { UInt8(truncatingIfNeeded: lost >> (8 * $0)) })
    }
  }

  private mutating func block(_ type: UInt32, _ body: (inout PcapngWriter) -> Void) {
    let start: Int = bytes.count
    put(type)
    put(0)
    body(&self)
    // The end of the options.
    put(0)
    put(UInt32(bytes.count + 4 - start))
    for place in 0..<4 { bytes[start + 4 + place] = bytes[bytes.count - 4 + place] }
  }

  private mutating func option(_ code: UInt32, _ value: [UInt8]) {
    let kept: [UInt8] = value.count > 1024 ? Array(value.prefix(1024)) : value
    put(code | UInt32(kept.count) << 16)
    put(padded: kept)
  }

  private mutating func put(_ word: UInt32) {
    bytes.append(UInt8(truncatingIfNeeded: word))
    bytes.append(UInt8(truncatingIfNeeded: word >> 8))
    bytes.append(UInt8(truncatingIfNeeded: word >> 16))
    bytes.append(UInt8(truncatingIfNeeded: word >> 24))
  }

  private mutating func put(time: UInt64) {
    put(UInt32(time >> 32))
    put(UInt32(truncatingIfNeeded: time))
  }

  private mutating func put(padded value: [UInt8]) {
    bytes += value
    bytes += repeatElement(0, count: -value.count & 3)
  }
}
