// SPDX-License-Identifier: Apache-2.0

/// What is wrong with a message, and where.
public struct DNSError: Error, Equatable, Sendable, CustomStringConvertible {
  /// What is wrong.
  public enum Reason: Sendable, Equatable {
    /// It has not even a header.
    case short
    /// An answer came where a query belongs.
    case response
    /// An operation other than a query; the number says which.
    case operation(UInt8)
    /// It ends within something.
    case truncated
    /// Something that nobody may send; the text says what.
    case malformed(String)
  }

  /// What is wrong.
  public var reason: Reason
  /// The byte in the message, from 0, where it was found.
  public var offset: Int

  /// Pairs a reason with its place.
  public init(_ reason: Reason, offset: Int) {
    self.reason = reason
    self.offset = offset
  }

  /// What a server answers to such a query; nil: nothing at all.
  ///
  /// An answer is never answered: two servers would talk for ever.
  public var answer: ResponseCode? {
    switch reason {
    case .short, .response: nil
    case .operation: .notImplemented
    case .truncated, .malformed: .formatError
    }
  }

  /// A sentence for people.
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
