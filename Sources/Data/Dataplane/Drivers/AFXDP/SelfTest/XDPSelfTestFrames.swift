// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// Generates fixed-length self-test frames and verifies them on arrival.
///
/// The payload is the test's cookie, a sequence number and a pattern derived from the cookie.
struct XDPSelfTestFrames {
  let length: Int
  /// The Ethernet header and cookie that start every frame.
  private let header: [UInt8]
  private let payloadPattern: [UInt8]
  /// The next sequence number.
  private var number: UInt64 = 0
  /// Sequence numbers sent but not yet received.
  private var awaited: Set<UInt64> = []
  /// The frames last generated, concatenated. Their sequence numbers start at `firstNumber`.
  private var burst: [UInt8] = []
  private var firstNumber: UInt64 = 0

  /// Large enough for header, cookie and sequence number, and to avoid Ethernet padding.
  static let lengthMin = 64
  /// The "local experimental" EtherType (IEEE 802-2014, table 8), which hosts ignore.
  static let etherType: [UInt8] = [0x88, 0xB5]

  /// `cookie` distinguishes this test's frames from other traffic.
  init(from source: MACAddress, to destination: MACAddress, cookie: UInt64, length: Int) {
    precondition(length >= XDPSelfTestFrames.lengthMin, "header, cookie and number have room")
    self.length = length
    header =
      XDPSelfTestFrames.octets(destination.bits, 6) + XDPSelfTestFrames.octets(source.bits, 6)
      + XDPSelfTestFrames.etherType + XDPSelfTestFrames.octets(cookie, 8)
    payloadPattern = (0..<length).map {
      UInt8(truncatingIfNeeded: cookie >> UInt64($0 & 31)) &+ UInt8(truncatingIfNeeded: $0)
    }
  }

  /// Returns the next `count` frames, concatenated. Earlier frames are no longer expected.
  mutating func next(_ count: Int) -> [UInt8] {
    firstNumber = number
    burst.removeAll(keepingCapacity: true)
    for _ in 0..<count {
      let start = burst.count
      burst += header
      burst += XDPSelfTestFrames.octets(number, 8)
      burst += payloadPattern.suffix(length - (burst.count - start))
      number += 1
    }
    awaited = Set(firstNumber..<number)
    return burst
  }

  var arrivedCount: Int { Int(number - firstNumber) - awaited.count }

  /// Counts a received frame if it exactly matches an expected one.
  mutating func record(_ frame: [UInt8]) {
    guard frame.count == length, frame.starts(with: header) else { return }
    let number = frame[header.count..<header.count + 8].reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
    guard awaited.contains(number) else { return }
    let start = Int(number - firstNumber) * length
    guard Array(burst[start..<start + length]) == frame else { return }
    awaited.remove(number)
  }

  private static func octets(_ bits: UInt64, _ count: Int) -> [UInt8] {
    (0..<count).map { UInt8(truncatingIfNeeded: bits >> UInt64(8 * (count - 1 - $0))) }
  }
}
