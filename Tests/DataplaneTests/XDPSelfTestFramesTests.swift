// SPDX-License-Identifier: Apache-2.0

import Inet
import TestSupport
import Testing

@testable import Dataplane

/// Tests generating and recognising the frames of the AF_XDP self test.
@Suite struct XDPSelfTestFramesTests {
  private func makeFrames(cookie: UInt64 = 0x0123_4567_89AB_CDEF, length: Int) -> XDPSelfTestFrames
  {
    XDPSelfTestFrames(
      from: MACAddress(bits: 0x0200_0000_0001), to: MACAddress(bits: 0x0200_0000_0002),
      cookie: cookie, length: length)
  }

  private func split(_ burst: [UInt8], _ length: Int) -> [[UInt8]] {
    stride(from: 0, to: burst.count, by: length).map { Array(burst[$0..<$0 + length]) }
  }

  @Test(arguments: [64, 65, 1464, 3840]) func everyFrameArrivesOnce(length: Int) {
    var frames = makeFrames(length: length)
    for _ in 0..<3 {
      let burst = split(frames.next(32), length)
      #expect(burst.count == 32 && Set(burst).count == 32)
      #expect(burst.allSatisfy { $0.count == length })
      #expect(burst[0].prefix(14) == [2, 0, 0, 0, 0, 2, 2, 0, 0, 0, 0, 1, 0x88, 0xB5])
      #expect(frames.arrivedCount == 0)
      for frame in burst.reversed() + burst { frames.record(frame) }
      #expect(frames.arrivedCount == 32)
    }
  }

  @Test func framesOfEarlierBurstsAndOtherTestsDoNotCount() {
    var frames = makeFrames(length: 64)
    let early = split(frames.next(8), 64)
    let burst = split(frames.next(8), 64)
    var others = makeFrames(cookie: 0x0123_4567_89AB_CDF0, length: 64)
    _ = others.next(8)
    for frame in early + split(others.next(8), 64) { frames.record(frame) }
    #expect(frames.arrivedCount == 0)
    frames.record(burst[3])
    #expect(frames.arrivedCount == 1)
  }

  @Test func damagedAndCutFramesDoNotCount() {
    let seed = testSeed()
    var generator = SeededGenerator(seed: seed)
    var frames = makeFrames(length: 200)
    for frame in split(frames.next(64), 200) {
      var damaged = frame
      // Skip the sequence number, since changing it could yield another valid frame.
      let place = (Array(0..<22) + Array(30..<200)).randomElement(using: &generator) ?? 0
      damaged[place] ^= UInt8.random(in: 1...255, using: &generator)
      frames.record(damaged)
      frames.record(Array(frame.prefix(Int.random(in: 0..<200, using: &generator))))
      frames.record(frame + [0])
    }
    #expect(frames.arrivedCount == 0, "seed \(seed)")
  }
}
