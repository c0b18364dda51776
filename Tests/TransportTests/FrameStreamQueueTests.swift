// SPDX-License-Identifier: Apache-2.0

import Mesh
import NIOCore
import Testing

@testable import Transport

/// A queue of numbered datagrams of 1000 bytes, in virtual time.
private final class Line {
  var queue: FrameStreamQueue
  var now: NIODeadline = .uptimeNanoseconds(1_000_000_000_000)
  private(set) var counts = MeshReport.FrameStreamCounts()
  private(set) var received: [(lane: UInt8, number: Int)] = []
  private(set) var recordCount: Int = 0
  private var sentCount: Int = 0

  init(hasLanes: Bool = true) { queue = FrameStreamQueue(hasLanes: hasLanes) }

  /// Appends one record, with a datagram for each of `lanes`.
  func send(_ lanes: [UInt8]) {
    var record = FrameStreamRecord(segmentLength: 1000)
    for lane in lanes {
      record.bytes.writeBytes([1, 2, 3, 4, 5, 6, 0x81, lane << 2])
      record.bytes.writeInteger(sentCount)
      record.bytes.writeRepeatingByte(0, count: 984)
      sentCount += 1
    }
    queue.append(record, now: now)
  }

  /// Takes a millisecond.
  func transmit(_ length: Int = 1000) {
    now = now + .milliseconds(1)
    var decoder = FrameStreamDecoder(after: [])
    _ = decoder.append(queue.take(length: length, roundTrip: .zero, now: now))
    while var record = decoder.next() {
      recordCount += 1
      while let one: ByteBuffer = record.bytes.readSlice(length: 1000) {
        received.append((one.readableBytesView[7] >> 2, one.getInteger(at: 8) ?? -1))
      }
    }
    queue.moveCounts(to: &counts)
    let gone: UInt64 = counts.sentBytes + counts.droppedBytes + counts.congestionDroppedBytes
    #expect(Int(gone) + queue.length == sentCount * 1000)
  }

  func numbers(in lane: UInt8) -> [Int] { received.filter { $0.lane == lane }.map(\.number) }
}

@Suite struct FrameStreamQueueTests {
  private let line = Line()
  private let bulk = [UInt8](repeating: 9, count: 60)

  @Test(arguments: [true, false]) func mixedRecordsKeepTheOrderOfEachLane(hasLanes: Bool) {
    let line = Line(hasLanes: hasLanes)
    for _ in 0..<10 { line.send([1, 1, 63, 1, 0, 0]) }
    for _ in 0..<60 { line.transmit() }
    for lane: UInt8 in [0, 1, 63] {
      #expect(line.numbers(in: lane) == line.numbers(in: lane).sorted())
    }
    #expect(line.received.count == 60)
    #expect((line.received.map(\.number) == Array(0..<60)) == !hasLanes)
  }

  @Test(arguments: [1000, 1 << 21]) func aBurstLosesNothing(bytesPerMillisecond: Int) {
    for _ in 0..<18 {
      line.send(bulk)
      line.transmit(bytesPerMillisecond)
    }
    while line.queue.length > 0 { line.transmit(bytesPerMillisecond) }
    #expect(line.numbers(in: 9) == Array(0..<1080))
    #expect(line.recordCount == (bytesPerMillisecond == 1000 ? 1080 : 18))
  }

  @Test func callsOvertakeFloodsWhichShareTheRestAndStayBounded() {
    for step in 1...2000 {
      line.send([8, 9, 9, 9])
      if step.isMultiple(of: 20) { line.send([1]) }
      line.transmit()
      if step.isMultiple(of: 20) { #expect(line.received.last?.lane == 1) }
    }
    #expect(abs(line.numbers(in: 8).count - line.numbers(in: 9).count) <= 2)
    #expect(line.queue.length < 210 * 4000 && line.counts.droppedBytes == 0)
  }

  @Test func aStandingQueueShrinksToTheTarget() {
    line.send(bulk)
    for _ in 0..<3000 {
      line.send([9])
      line.transmit()
    }
    #expect(line.queue.length <= 5000 && line.received.count == 3000)
  }

  @Test func aStalledStreamDropsFromTheLongestLane() {
    line.send([1])
    for _ in 0..<100 { line.send(bulk) }
    #expect(line.queue.length <= FrameStreamQueue.lengthMax)
    line.transmit()
    #expect(line.numbers(in: 1) == [0] && line.counts.congestionDroppedBytes == 0)
  }

  @Test func theSocketHoldsFiveMillisecondsAndAFastLineNeverPauses() {
    #expect(FrameStreamBacklog(unsentLength: 1000, rate: 1_000_000).room == 4000)
    #expect(FrameStreamBacklog(unsentLength: 5500, rate: 1_000_000).pause == .milliseconds(3))
    #expect(FrameStreamBacklog(unsentLength: 5500, rate: 0).pause == .milliseconds(10))
    #expect(FrameStreamBacklog(unsentLength: 128 << 10, rate: 125_000_000).pause == nil)
  }
}
