// SPDX-License-Identifier: Apache-2.0

/// An error in decoding a gob stream.
public struct GobError: Error, Equatable, Sendable, CustomStringConvertible {
  public enum Reason: Sendable, Equatable {
    case truncated
    case malformed(String)
    case tooLarge(String)
    case unexpectedType(expected: String)
  }

  public var reason: Reason
  /// The byte offset of the error in the stream.
  public var offset: Int

  public init(_ reason: Reason, offset: Int) {
    self.reason = reason
    self.offset = offset
  }

  public var description: String {
    let text =
      switch reason {
      case .truncated: "truncated gob stream"
      case .malformed(let what): "malformed gob: \(what)"
      case .tooLarge(let what): "gob limit exceeded: \(what)"
      case .unexpectedType(let expected): "gob value of another type than \(expected)"
      }
    return "\(text), at byte \(offset)"
  }
}
