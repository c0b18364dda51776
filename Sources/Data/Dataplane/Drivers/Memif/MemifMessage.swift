// SPDX-License-Identifier: Apache-2.0

/// What a client of memif says over the control socket, in version 2.0 of the protocol.
///
/// Every message has 128 bytes: a type of two, and fields without padding, all in the machine's
/// byte order. We greet with HELLO; the client answers INIT, an ADD_REGION for each file of its
/// memory, an ADD_RING for each ring, and CONNECT. We answer the last with CONNECTED and the others
/// with ACK.
enum MemifMessage: Equatable {
  /// Which interface it wants, and the name of its program.
  case initialise(version: UInt16, interface: UInt32, mode: UInt8, name: String)
  /// Comes with the file's descriptor.
  case addRegion(index: Int, length: UInt64)
  /// Comes with the event counter for the ring's interrupts.
  case addRing(Ring)
  case connect
  case disconnect(reason: String)

  /// Where a ring is.
  struct Ring: Equatable {
    /// Whether the client sends by it.
    var isFromClient: Bool
    var index: Int
    var region: Int
    /// Bytes from the region's start.
    var offset: Int
    /// It has 2 to the power of this many descriptors.
    var order: Int
    /// Bytes of a header before each frame, which nobody knows the meaning of.
    var privateLength: Int
  }

  static var length: Int { 128 }
  static var version: UInt16 { 0x0200 }

  /// Reads a message.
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

  /// A client's text, fit for a terminal.
  private static func text(_ bytes: ArraySlice<UInt8>) -> String {
    let shown: [UInt8] = bytes.prefix { $0 != 0 }.map { 32..<127 ~= $0 ? $0 : UInt8(ascii: "?") }
    return String(decoding: shown, as: UTF8.self)
  }
}

/// What we say to a client.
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
      // The versions from and to, and the highest index of a region, and of a ring each way.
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

  /// Text in so many bytes, the last of which is 0.
  private static func field(_ text: String, of length: Int) -> [UInt8] {
    let bytes: [UInt8] = Array(text.utf8.prefix(length - 1))
    return bytes + repeatElement(0, count: length - bytes.count)
  }
}

/// The most that one client may have.
enum MemifLimits {
  static var regionCount: Int { 16 }
  /// Rings in each direction.
  static var queueCount: Int { 16 }
  /// A ring has 2 to the power of this many descriptors.
  static var ringOrder: Int { 14 }
  /// Bytes of a region that an offset of 32 bits reaches; no more are mapped.
  static var regionLength: Int { 1 << 32 }
  /// Bytes of all regions that are not of huge pages.
  ///
  /// A page of those that the client has not
  /// touched counts against this process's memory once a worker does.
  static var smallPagesLength: Int { 1 << 30 }
  /// Buffers of one frame.
  static var pieceCount: Int { 1024 }
}

/// Why a client is cut off, as it is told and as the port's status says.
struct MemifProtocolError: Error, Equatable {
  let sentence: String

  init(_ sentence: String) { self.sentence = sentence }
}
