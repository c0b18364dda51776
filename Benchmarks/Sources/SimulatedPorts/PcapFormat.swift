// SPDX-License-Identifier: Apache-2.0

/// The byte order and timestamp resolution of a pcap file.
public struct PcapFormat: Sendable, Equatable {
  public enum ByteOrder: Sendable, CaseIterable {
    case little
    case big
  }

  /// The unit of a timestamp's fractional part.
  public enum Resolution: Sendable, CaseIterable {
    case micro
    case nano

    /// Nanoseconds per unit.
    var nanoseconds: UInt64 { self == .micro ? 1000 : 1 }
    /// The magic number at the start of the file.
    var magic: UInt32 { self == .micro ? 0xA1B2_C3D4 : 0xA1B2_3C4D }
  }

  public var order: ByteOrder
  public var resolution: Resolution

  public init(order: ByteOrder = .little, resolution: Resolution = .nano) {
    self.order = order
    self.resolution = resolution
  }

  /// Detects the format from the four magic bytes. Returns nil if they are unknown.
  init?(magic bytes: ArraySlice<UInt8>) {
    for order in ByteOrder.allCases {
      for resolution in Resolution.allCases where order.word(bytes) == resolution.magic {
        self.init(order: order, resolution: resolution)
        return
      }
    }
    return nil
  }

  static var headerLength: Int { 24 }
  static var recordHeaderLength: Int { 16 }
  /// The major version of the pcap format.
  static var version: UInt16 { 2 }
  /// `LINKTYPE_ETHERNET`.
  static var ethernet: UInt32 { 1 }
  /// The maximum record size, which matches other capture tools.
  static var recordLengthMax: UInt32 { 262_144 }
}

extension PcapFormat.ByteOrder {
  /// Decodes the first four bytes.
  func word(_ bytes: ArraySlice<UInt8>) -> UInt32 {
    let digits = bytes.prefix(4)
    return self == .big
      ? digits.reduce(0) { $0 << 8 | UInt32($1) }
      : digits.reversed().reduce(0) { $0 << 8 | UInt32($1) }
  }

  /// Encodes a number in `count` bytes.
  func bytes(_ number: UInt32, count: Int = 4) -> [UInt8] {
    let little = (0..<count).map { UInt8(truncatingIfNeeded: number >> UInt32(8 * $0)) }
    return self == .little ? little : little.reversed()
  }
}

/// One frame of a capture file.
public struct PcapRecord: Sendable, Equatable {
  /// The capture time since the Unix epoch.
  public var nanoseconds: UInt64
  /// The length on the wire, which exceeds `bytes.count` if the frame was truncated.
  public var originalLength: UInt32
  /// The captured bytes, starting at the Ethernet header.
  public var bytes: [UInt8]

  public init(nanoseconds: UInt64, bytes: [UInt8], originalLength: UInt32? = nil) {
    self.nanoseconds = nanoseconds
    self.originalLength = originalLength ?? UInt32(bytes.count)
    self.bytes = bytes
  }

  /// Whether the capture truncated the frame.
  public var isCut: Bool { originalLength > UInt32(bytes.count) }
}

/// A failure to read or write a pcap file.
public struct PcapError: Error, Equatable, CustomStringConvertible {
  public enum Problem: Equatable, Sendable {
    /// A system call failed with errno `number`.
    case refused(call: String, number: Int32, text: String)
    case notPcap(magic: UInt32)
    /// The file is in the unsupported pcapng format.
    case pcapng
    /// The major version is unsupported.
    case version(UInt16)
    /// The link type is not Ethernet.
    case linkType(UInt32)
    /// The file ends inside a header or record.
    case truncated(missing: Int)
    /// A record claims this many bytes, more than `PcapFormat.recordLengthMax`.
    case recordTooLong(UInt32)
  }

  public let path: String
  /// The byte offset of the problem in the file.
  public let offset: UInt64
  public let problem: Problem

  init(_ path: String, at offset: UInt64, _ problem: Problem) {
    self.path = path
    self.offset = offset
    self.problem = problem
  }

  public var description: String { "\(path): at byte \(offset): \(sentence)" }

  private var sentence: String {
    switch problem {
    case .refused(let call, _, let text): "\(call) failed: \(text)"
    case .notPcap(let magic):
      """
      begins with 0x\(String(magic, radix: 16)), which is not a pcap magic number; write one with \
      tcpdump -w
      """
    case .pcapng: "is a pcapng file; convert it with editcap -F nsecpcap IN OUT"
    case .version(let number): "has version \(number) of the format; accepted: 2"
    case .linkType(let number):
      "has link type \(number); accepted: 1, Ethernet without check sequence"
    case .truncated(let missing): "ends \(missing) bytes too early; capture or copy it again"
    case .recordTooLong(let length):
      "a record claims \(length) bytes; accepted: at most \(PcapFormat.recordLengthMax)"
    }
  }
}
