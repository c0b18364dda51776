// SPDX-License-Identifier: Apache-2.0

/// Resource limits for decoding an untrusted gob stream.
///
/// Counts are checked against the remaining input, and each value takes at least one byte. The
/// worst case still needs about 60 bytes of memory per input byte, so lower `valueCount` where
/// possible.
public struct GobLimits: Sendable, Equatable {
  /// The maximum message size in bytes.
  public var messageLength = 10 * 1024 * 1024
  /// The maximum size of a string or byte slice, in bytes.
  public var textLength = 10 * 1024 * 1024
  /// The maximum nesting depth.
  public var depth = 32
  /// The maximum number of values per stream, including those in type definitions.
  public var valueCount = 2 * 1024 * 1024
  /// The maximum number of type definitions per stream.
  public var definitionCount = 256

  public init() {}
}
