// SPDX-License-Identifier: Apache-2.0

/// An error in parsing a DNS message.
public struct DNSError: Error, Equatable, Sendable, CustomStringConvertible {
  public enum Reason: Sendable, Equatable {
    /// The message is shorter than a DNS header.
    case short
    /// A response arrived where a query was expected.
    case response
    /// An opcode other than QUERY.
    case operation(UInt8)
    case truncated
    case malformed(String)
  }

  public var reason: Reason
  /// The byte offset of the error in the message.
  public var offset: Int

  public init(_ reason: Reason, offset: Int) {
    self.reason = reason
    self.offset = offset
  }

  /// The RCODE to respond with, or nil to drop the message. Responses are never answered, as two
  /// servers could loop.
  public var answer: ResponseCode? {
    switch reason {
    case .short, .response: nil
    case .operation: .notImplemented
    case .truncated, .malformed: .formatError
    }
  }

  public var description: String {
    let text =
      switch reason {
      case .short: "the DNS message is shorter than its header of 12 bytes"
      case .response: "expected a DNS query, got a response"
      case .operation(let number): "the DNS operation \(number); only queries are answered"
      case .truncated: "the DNS message is truncated"
      case .malformed(let what): "malformed DNS message: \(what)"
      }
    return "\(text), at byte \(offset)"
  }
}
