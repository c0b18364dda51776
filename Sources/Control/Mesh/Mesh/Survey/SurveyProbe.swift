// SPDX-License-Identifier: Apache-2.0

/// What a sleeve heartbeat of a survey carries in place of a connection ID. The receiver echoes it.
struct SurveyProbe: Sendable, Equatable {
  /// The subjects below this one are the source ports of the lanes.
  static let meshPort: UInt8 = 64
  /// The subject of a probe that ends a GSO packet of padding.
  static let batch: UInt8 = 65
  /// The subject of a probe that follows as much padding in single datagrams.
  static let singles: UInt8 = 66
  /// The subjects of probes whose outer headers have Not-ECT, ECT(1), ECT(0) and CE.
  static let ecnSubjects: ClosedRange<UInt8> = 67...70
  /// Continues `PathProbe.Kind`. The next number is that of an echo.
  private static let kind: UInt64 = 7

  let subject: UInt8
  /// The subject of the probe that was sent directly before, if this one is its control.
  var suspect: UInt8?
  /// The port from which the echo is to be sent.
  var replyPort: UInt8 = meshPort
  var isEcho: Bool = false

  /// The ECN field under test; nil unless the probe belongs to an `ECNSurvey`.
  var ecn: UInt8? {
    Self.ecnSubjects.contains(subject) ? subject - Self.ecnSubjects.lowerBound : nil
  }

  /// The low 24 bits of `token` keep strangers from forging probes on an unencrypted link.
  func bits(token: UInt64) -> UInt64 {
    let ports: UInt64 = UInt64(subject) << 16 | UInt64(suspect ?? .max) << 8 | UInt64(replyPort)
    return (Self.kind + (isEcho ? 1 : 0)) << 48 | ports << 24 | token & 0xFF_FFFF
  }
}

extension SurveyProbe {
  init(ecn: UInt8) { self.init(subject: Self.ecnSubjects.lowerBound + ecn) }

  init?(bits: UInt64) {
    func byte(_ shift: UInt64) -> UInt8 { UInt8(truncatingIfNeeded: bits >> shift) }
    guard bits >> 48 &- Self.kind <= 1, byte(40) <= Self.ecnSubjects.upperBound,
      byte(24) <= Self.meshPort
    else { return nil }
    self.init(
      subject: byte(40), suspect: byte(32) <= Self.meshPort ? byte(32) : nil, replyPort: byte(24),
      isEcho: bits >> 48 != Self.kind)
  }
}
