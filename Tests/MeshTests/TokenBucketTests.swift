// SPDX-License-Identifier: Apache-2.0

import Mesh
import Telemetry
import TestSupport
import Testing

@Suite struct TokenBucketTests {
  private static let pause = Duration.milliseconds(50)

  private func bucket() -> TokenBucket { TokenBucket(countMax: 20, pause: Self.pause) }

  /// Returns how many of `count` simultaneous attempts get a token.
  private func taken(_ count: Int, _ bucket: inout TokenBucket, at moment: MeshInstant) -> Int {
    (0..<count).count { _ in bucket.take(now: moment) }
  }

  @Test(arguments: [0, 1, 12_345_678_901_234])
  func someAreTakenAtOnceAndThenOneAfterEachPause(start: UInt64) {
    var bucket = bucket()
    var now = MeshInstant(nanoseconds: start)
    #expect(bucket.wait(now: now) == .zero)
    #expect(taken(100, &bucket, at: now) == 20)
    for _ in 0..<100 {
      #expect(bucket.wait(now: now) == Self.pause)
      now = now.advanced(by: Self.pause)
      #expect(taken(2, &bucket, at: now) == 1)
    }
  }

  @Test func quietTimeFillsTheBucketAndNoMore() {
    var bucket = bucket()
    let start = MeshInstant(nanoseconds: 5)
    #expect(taken(100, &bucket, at: start) == 20)
    #expect(taken(100, &bucket, at: start.advanced(by: .seconds(50))) == 20)
  }

  @Test func partOfAPauseIsNotLost() {
    var bucket = bucket()
    let start = MeshInstant(nanoseconds: 5)
    #expect(taken(100, &bucket, at: start) == 20)
    let later = start.advanced(by: .milliseconds(70))
    #expect(taken(100, &bucket, at: later) == 1)
    #expect(bucket.wait(now: later) == .milliseconds(30))
  }

  @Test(arguments: testSeeds())
  func rateIsKeptWhateverComes(seed: UInt64) {
    var generator = SeededGenerator(seed: seed)
    var bucket = bucket()
    var passed = Duration.zero
    var count = 0
    for _ in 0..<10_000 {
      passed += .nanoseconds(Int.random(in: 0...150_000_000, using: &generator) / 4)
      let now = MeshInstant(nanoseconds: 0).advanced(by: passed)
      let isFree = bucket.wait(now: now) == .zero
      let isTaken = bucket.take(now: now)
      #expect(isTaken == isFree, "\(generator)")
      if isTaken { count += 1 }
      #expect(count <= 20 + Int(passed / Self.pause), "\(generator)")
    }
    // The achieved rate is at least 90 % of the limit.
    #expect(count >= Int(passed / Self.pause) * 9 / 10, "\(generator)")
  }

  @Test func absurdRatesDoNoHarm() {
    let end = MeshInstant(nanoseconds: .max)
    var never = TokenBucket(countMax: .max, pause: .seconds(Int64.max))
    #expect(taken(3, &never, at: end) == 3)
    var always = TokenBucket(countMax: 0, pause: .zero)
    #expect(taken(3, &always, at: MeshInstant(nanoseconds: 5)) == 1)
    #expect(taken(3, &always, at: MeshInstant(nanoseconds: 6)) == 1)
    #expect(taken(3, &always, at: end) >= 1)
  }
}
