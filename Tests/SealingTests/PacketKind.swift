// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Sealing

/// A combination of cipher suite and packet layout.
enum PacketKind: CaseIterable, Sendable {
  case secretbox, aesSleeve, chachaSleeve, aesESP, chachaESP

  var suite: CipherSuite {
    switch self {
    case .secretbox: .secretbox
    case .aesSleeve, .aesESP: .aes256gcm
    case .chachaSleeve, .chachaESP: .chacha20poly1305
    }
  }

  var layout: FrameKey.Layout {
    switch self {
    case .secretbox, .aesSleeve, .chachaSleeve: .sleeve
    case .aesESP, .chachaESP: .esp
    }
  }

  static let sleeve = allCases.filter { $0.layout == .sleeve }
  static let esp = allCases.filter { $0.layout == .esp }

  /// Header and trailer bytes.
  var overhead: Int { layout == .esp ? 32 : 30 }

  /// The exclusive upper bound of sequence numbers.
  var numberLimit: UInt64 {
    switch self {
    case .aesSleeve, .chachaSleeve: (1 << 50) - (1 << 32)
    case .secretbox, .aesESP, .chachaESP: (1 << 62) - (1 << 14)
    }
  }

  var firstNumber: UInt64 { layout == .esp ? 1 : 0 }

  /// Builds a plaintext packet with space for the header and tag.
  func packet(_ text: some Collection<UInt8>) -> [UInt8] {
    let filler = [UInt8](repeating: 0xEE, count: 24)
    guard layout == .esp else { return name + filler + text }
    return Array(filler[..<16]) + text + filler[..<16]
  }

  /// Returns the payload, encrypted or not.
  func text(of packet: [UInt8]) -> [UInt8] {
    layout == .esp ? Array(packet[16..<packet.count - 16]) : Array(packet[30...])
  }

  /// Derives a key. Sender and receiver differ only in `isEncrypting`.
  func key(
    isEncrypting: Bool, identifier: UInt32 = 5, session: SessionKey, nonce: UInt8 = 0x40
  ) -> FrameKey {
    guard suite != .secretbox else {
      return FrameKey(secretbox: session, isSenderOutbound: true, isEncrypting: isEncrypting)
    }
    return FrameKey(
      suite, layout: layout, isEncrypting: isEncrypting, identifier: identifier, from: session,
      nonce: Array(nonce..<nonce + 32), info: [0, 0] + name)
  }
}

/// The sender's peer name.
let name = bytes("02000000000a")

/// The don't-fragment flag in a sleeve sequence number.
let unfragmentable: UInt64 = 1 << 63

func sessionKey(_ bytes: [UInt8] = Array(0..<32)) throws -> SessionKey {
  try #require(SessionKey(bytes: bytes))
}

/// Returns a sleeve datagram's raw sequence number field.
func number(of datagram: [UInt8]) -> UInt64 { bigEndian(datagram[6..<14]) }

/// Returns the low 32 bits of an ESP sequence number.
func lowHalf(of packet: [UInt8]) -> UInt32 { UInt32(bigEndian(packet[4..<8])) }

func bigEndian(_ bytes: ArraySlice<UInt8>) -> UInt64 { bytes.reduce(0) { $0 << 8 | UInt64($1) } }

func bigEndian<Number: FixedWidthInteger>(_ number: Number) -> [UInt8] {
  (0..<Number.bitWidth / 8).reversed().map { UInt8(truncatingIfNeeded: number >> Number($0 * 8)) }
}
