// SPDX-License-Identifier: Apache-2.0

import NIOCore
import Testing

@testable import Transport

@Suite struct FrameStreamCodecTests {
  private let record = FrameStreamRecord(
    bytes: ByteBuffer(repeating: 7, count: 1020), segmentLength: 500)

  @Test(arguments: [1, 5, 4096]) func recordsFollowTheHelloHoweverReadsAreSplit(length: Int) {
    let sent: [FrameStreamRecord] = [record, FrameStreamRecord(), record]
    var bytes = ByteBuffer(string: "weave hehello")
    for one in sent { one.encode(into: &bytes) }
    var decoder = FrameStreamDecoder(after: Array("hello".utf8))
    var received: [FrameStreamRecord] = []
    while let read = bytes.readSlice(length: max(1, min(length, bytes.readableBytes))),
      decoder.append(read)
    {
      while let one = decoder.next() { received.append(one) }
    }
    #expect(received == sent)
  }

  @Test func congestionControlRestartsOncePerIdlePeriod() {
    var tuning = FrameStreamTuning()
    let restarts: [Bool] = [4, 1 << 20, 1 << 20, 4, 4].map {
      tuning.recordSent($0)
      return tuning.endInterval()
    }
    #expect(restarts == [false, false, false, true, false])
  }

  @Test func aStreamWithoutTheHelloIsRejected() {
    var decoder = FrameStreamDecoder(after: Array("hello".utf8))
    let isAccepted: Bool = decoder.append(record.bytes)
    #expect(!isAccepted && !decoder.hasBegun)
  }
}
