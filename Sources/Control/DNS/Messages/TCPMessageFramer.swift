// SPDX-License-Identifier: Apache-2.0

/// Cuts what comes over a TCP connection into messages, each after its length (RFC 7766, section
/// 8).
///
/// Take out all messages after each piece: only the beginning of one is then kept, 64 KiB at most.
public struct TCPMessageFramer: Sendable {
  private var bytes: [UInt8] = []
  private var start = 0

  /// Starts with nothing.
  public init() {}

  /// Bytes of a message that is not complete.
  public var waitingCount: Int { bytes.count - start }

  /// Takes what came.
  public mutating func append(_ piece: some Sequence<UInt8>) {
    bytes.removeFirst(start)
    start = 0
    bytes.append(contentsOf: piece)
  }

  /// The next message, or nil until more has come.
  ///
  /// - Throws: if a message is too short to be one; the connection is of no use then.
  public mutating func next() throws(DNSError) -> [UInt8]? {
    guard waitingCount >= 2 else { return nil }
    let length = Int(bytes[start]) << 8 | Int(bytes[start + 1])
    guard length >= 12 else { throw DNSError(.short, offset: length) }
    guard waitingCount >= 2 + length else { return nil }
    defer { start += 2 + length }
    return Array(bytes[start + 2..<start + 2 + length])
  }

  /// A message after its length; nil if it is longer than 65,535 bytes.
  public static func framed(_ message: [UInt8]) -> [UInt8]? {
    guard let length = UInt16(exactly: message.count) else { return nil }
    return [UInt8(length >> 8), UInt8(truncatingIfNeeded: length)] + message
  }
}
