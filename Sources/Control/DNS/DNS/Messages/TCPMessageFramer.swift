// SPDX-License-Identifier: Apache-2.0

/// Splits a TCP stream into length-prefixed DNS messages (RFC 7766, section 8). Drain `next()`
/// after each `append` to keep the buffer within 64 KiB.
public struct TCPMessageFramer: Sendable {
  private var bytes: [UInt8] = []
  private var readOffset = 0

  public init() {}

  /// The number of buffered bytes.
  public var waitingCount: Int { bytes.count - readOffset }

  public mutating func append(_ piece: some Sequence<UInt8>) {
    bytes.removeFirst(readOffset)
    readOffset = 0
    bytes.append(contentsOf: piece)
  }

  /// Returns the next complete message, if any.
  ///
  /// - Throws: if a message is shorter than a DNS header; the caller must close the connection.
  public mutating func next() throws(DNSError) -> [UInt8]? {
    guard waitingCount >= 2 else { return nil }
    let length = Int(bytes[readOffset]) << 8 | Int(bytes[readOffset + 1])
    guard length >= 12 else { throw DNSError(.short, offset: length) }
    guard waitingCount >= 2 + length else { return nil }
    defer { readOffset += 2 + length }
    return Array(bytes[readOffset + 2..<readOffset + 2 + length])
  }

  /// Adds the length prefix. Returns nil if the message exceeds 65,535 bytes.
  public static func framed(_ message: [UInt8]) -> [UInt8]? {
    guard let length = UInt16(exactly: message.count) else { return nil }
    return [UInt8(length >> 8), UInt8(truncatingIfNeeded: length)] + message
  }
}
