// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Wire

/// The sleeve records of consecutive envelopes between two other peers, in a GRO packet's buffer.
struct RelayedEnvelopes: SleeveRecordSequence {
  let buffer: BorrowedBuffer
  /// The range of the first record.
  let first: Range<Int>
  /// The distance in bytes between the starts of consecutive records.
  let stride: Int
  let count: Int
  /// The buffer offset at which the last record ends.
  let end: Int
  /// The peer that has encrypted the envelopes.
  let origin: Location
  /// The peer that the envelopes are addressed to.
  let receiver: EndpointIndex

  var lengthMax: Int { first.count }
  var totalLength: Int { frameBytes &+ count &* SleeveRecordHeader.length }

  /// The range of the first envelope's header.
  var firstHeader: Range<Int> {
    first.dropFirst(SleeveRecordHeader.length).prefix(EndToEndState.overhead)
  }

  /// The total length of the envelopes.
  var frameBytes: Int {
    let between: Int = stride &- first.count
    return end &- first.lowerBound &- (count &- 1) &* between &- count &* SleeveRecordHeader.length
  }

  /// There must be at least two envelopes.
  func droppingFirst() -> RelayedEnvelopes {
    RelayedEnvelopes(
      buffer: buffer, first: (first.lowerBound &+ stride)..<min(first.upperBound &+ stride, end),
      stride: stride, count: count &- 1, end: end, origin: origin, receiver: receiver)
  }

  @inline(__always)
  func record(_ number: Int, _ memory: borrowing FrameMemory) -> Range<Int> {
    let start: Int = first.lowerBound &+ number &* stride
    return start..<min(start &+ first.count, end)
  }
}
