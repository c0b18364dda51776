// SPDX-License-Identifier: Apache-2.0

/// A control message from a memif client (protocol version 2.0).
///
/// Messages are 128 bytes: a two-byte type and packed fields in host byte order. The server sends
/// HELLO. The client sends INIT, one ADD_REGION per memory file, one ADD_RING per ring, and
/// CONNECT. The server answers CONNECT with CONNECTED and the others with ACK.
enum MemifMessage: Equatable {
  /// INIT, with the requested interface ID, mode (0 is Ethernet) and the application's name.
  case initialise(version: UInt16, interface: UInt32, mode: UInt8, name: String)
  /// Accompanied by the region's file descriptor.
  case addRegion(index: Int, length: UInt64)
  /// Accompanied by the ring's interrupt eventfd.
  case addRing(Ring)
  case connect
  case disconnect(reason: String)

  /// The fields of ADD_RING.
  struct Ring: Equatable {
    var isFromClient: Bool
    var index: Int
    /// The index of the shared memory region that contains the ring.
    var region: Int
    /// The byte offset within the region.
    var offset: Int
    /// Log2 of the number of descriptors.
    var order: Int
    /// The size of the private header before each frame. Only 0 is supported.
    var privateLength: Int
  }

  static var length: Int { 128 }
  static var version: UInt16 { 0x0200 }

  init(_ bytes: [UInt8]) throws(MemifProtocolError) {
    guard bytes.count == Self.length else {
      throw MemifProtocolError("a message of \(bytes.count) bytes; memif's have \(Self.length)")
    }
    func number(_ range: Range<Int>) -> UInt64 {
      bytes[range].reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }
    switch number(0..<2) {
    case 3:
      self = .initialise(
        version: UInt16(number(2..<4)), interface: UInt32(number(4..<8)), mode: bytes[8],
        name: Self.text(bytes[33..<65]))
    case 4: self = .addRegion(index: Int(number(2..<4)), length: number(4..<12))
    case 5:
      self = .addRing(
        Ring(
          isFromClient: number(2..<4) & 1 != 0, index: Int(number(4..<6)),
          region: Int(number(6..<8)), offset: Int(number(8..<12)), order: Int(bytes[12]),
          privateLength: Int(number(13..<15))))
    case 6: self = .connect
    case 8: self = .disconnect(reason: Self.text(bytes[6..<102]))
    case let type:
      throw MemifProtocolError("a message of type \(type), which no client sends; be the client")
    }
  }

  /// Decodes a NUL-terminated string, replacing unprintable characters.
  private static func text(_ bytes: ArraySlice<UInt8>) -> String {
    let shown: [UInt8] = bytes.prefix { $0 != 0 }.map { 32..<127 ~= $0 ? $0 : UInt8(ascii: "?") }
    return String(decoding: shown, as: UTF8.self)
  }
}

/// A control message from the server to a memif client.
enum MemifReply: Equatable {
  case hello
  case acknowledge
  case connected(interface: String)
  case disconnect(reason: String)

  var bytes: [UInt8] {
    let fields: [UInt8]
    switch self {
    case .acknowledge: fields = [1, 0]
    case .hello:
      // Minimum and maximum version, then the highest region index and ring index per direction.
      let version = Int(MemifMessage.version)
      let highest: [Int] = [
        version, version, MemifLimits.regionCount - 1, MemifLimits.queueCount - 1,
        MemifLimits.queueCount - 1,
      ]
      let numbers: [UInt8] = highest.flatMap { [UInt8($0 & 255), UInt8($0 >> 8)] }
      fields = [2, 0] + Self.field("Weft", of: 32) + numbers + [UInt8(MemifLimits.ringOrder)]
    case .connected(let interface): fields = [7, 0] + Self.field(interface, of: 32)
    case .disconnect(let reason): fields = [8, 0, 0, 0, 0, 0] + Self.field(reason, of: 96)
    }
    return fields + repeatElement(0, count: MemifMessage.length - fields.count)
  }

  /// Encodes a NUL-terminated string in a fixed-size field.
  private static func field(_ text: String, of length: Int) -> [UInt8] {
    let bytes: [UInt8] = Array(text.utf8.prefix(length - 1))
    return bytes + repeatElement(0, count: length - bytes.count)
  }
}

/// Per-client resource limits.
enum MemifLimits {
  static var regionCount: Int { 16 }
  /// Rings in each direction.
  static var queueCount: Int { 16 }
  /// Log2 of the maximum number of descriptors in a ring.
  static var ringOrder: Int { 14 }
  /// The maximum mapped size of a region, which is the range of a 32-bit offset.
  static var regionLength: Int { 1 << 32 }
  /// The maximum total size of regions not backed by huge pages.
  ///
  /// Pages that a worker touches before the client does are charged to this process.
  static var smallPagesLength: Int { 1 << 30 }
  /// The maximum number of buffers per frame.
  static var pieceCount: Int { 1024 }
}

/// Why a client is disconnected. Sent to the client and shown in the port's status.
struct MemifProtocolError: Error, Equatable {
  let sentence: String

  init(_ sentence: String) { self.sentence = sentence }
}
