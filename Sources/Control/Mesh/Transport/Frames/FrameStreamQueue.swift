// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import NIOCore

/// The datagrams that wait for the TCP socket, scheduled as in FQ-CoDel (RFC 8290) with a queue for
/// each lane. A lane that had nothing waiting goes first, and the others take turns.
struct FrameStreamQueue {
  /// Bounds the memory, as when the stream stalls. Beyond it, the longest lane loses.
  static let lengthMax: Int = 4 << 20
  private static let laneCount: Int = 64
  private static let recordLengthMax: Int = Int(UInt16.max)

  private(set) var length: Int = 0
  private var lanes: [LaneQueue]
  private var newLanes = CircularBuffer<Int>()
  private var oldLanes = CircularBuffer<Int>()
  /// The bytes of one turn. It follows the length of writes, so a fast line keeps records whole.
  private var quantum: Int = recordLengthMax
  private var counts = MeshReport.FrameStreamCounts()

  /// Without `hasLanes`, all datagrams stay in one order.
  init(hasLanes: Bool) {
    lanes = Array(repeating: LaneQueue(), count: hasLanes ? Self.laneCount : 1)
  }

  /// Adds the counts since the last call to `total`.
  mutating func moveCounts(to total: inout MeshReport.FrameStreamCounts) {
    total.sentBytes += counts.sentBytes
    total.droppedBytes += counts.droppedBytes
    total.congestionDroppedBytes += counts.congestionDroppedBytes
    counts = MeshReport.FrameStreamCounts()
  }

  mutating func append(_ record: FrameStreamRecord, now: NIODeadline) {
    guard record.bytes.readableBytes <= Self.recordLengthMax else {
      return counts.droppedBytes += UInt64(record.bytes.readableBytes)
    }
    var rest: FrameStreamRecord = record
    while rest.bytes.readableBytes > 0 {
      let (index, step): (Int, Int) = (lane(in: rest.bytes, at: 0), Int(rest.segmentLength))
      var end: Int = step == 0 ? rest.bytes.readableBytes : step
      while end < rest.bytes.readableBytes, lane(in: rest.bytes, at: end) == index { end += step }
      append(rest.takeDatagrams(length: end), to: index, now: now)
    }
    while length > Self.lengthMax,
      let longest: Int = lanes.indices.max(by: { lanes[$0].length < lanes[$1].length }),
      let lost: FrameStreamRecord = lanes[longest].take(length: Self.recordLengthMax)
    {
      length -= lost.bytes.readableBytes
      counts.droppedBytes += UInt64(lost.bytes.readableBytes)
    }
  }

  /// The lane is in the second byte of the sequence field, which follows the sender's name.
  private func lane(in bytes: ByteBuffer, at offset: Int) -> Int {
    let byte: UInt8 = bytes.getInteger(at: bytes.readerIndex + offset + 7) ?? 0
    return Int(byte >> 2) % lanes.count
  }

  private mutating func append(_ record: FrameStreamRecord, to index: Int, now: NIODeadline) {
    var record: FrameStreamRecord = record
    // A short slice would keep a whole receive buffer alive.
    if record.bytes.readableBytes < record.bytes.storageCapacity / 2 {
      record.bytes = ByteBuffer(bytes: record.bytes.readableBytesView)
    }
    lanes[index].append(record, now: now)
    length += record.bytes.readableBytes
    guard lanes[index].deficit == nil else { return }
    lanes[index].deficit = quantum
    newLanes.append(index)
  }

  /// Returns encoded records, until they reach `wanted` bytes or the queue is empty.
  mutating func take(length wanted: Int, roundTrip: TimeAmount, now: NIODeadline) -> ByteBuffer {
    quantum = min(max(wanted, 1500), Self.recordLengthMax)
    let timing = LaneQueue.Timing(roundTrip: roundTrip)
    var output = ByteBuffer()
    output.reserveCapacity(min(wanted, length) + 64)
    while output.readableBytes < wanted, let index: Int = newLanes.first ?? oldLanes.first {
      let deficit: Int = min(lanes[index].deficit ?? 0, quantum)
      guard deficit > 0 else {
        endTurn(of: index, deficit: deficit + quantum)
        continue
      }
      let dropped: Int = lanes[index].shorten(timing, now: now)
      length -= dropped
      counts.congestionDroppedBytes += UInt64(dropped)
      guard let record = lanes[index].take(length: wanted - output.readableBytes) else {
        // A new lane waits one round before it can be new again, so that it starves no other.
        endTurn(of: index, deficit: newLanes.isEmpty ? nil : deficit)
        continue
      }
      lanes[index].deficit = deficit - record.bytes.readableBytes
      length -= record.bytes.readableBytes
      counts.sentBytes += UInt64(record.bytes.readableBytes)
      record.encode(into: &output)
    }
    return output
  }

  private mutating func endTurn(of index: Int, deficit: Int?) {
    _ = newLanes.popFirst() ?? oldLanes.popFirst()
    lanes[index].deficit = deficit
    if deficit != nil { oldLanes.append(index) }
  }
}
