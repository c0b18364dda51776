// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Foundation
import Synchronization
import Tables
import TestSupport
import Testing

/// Checks that concurrent readers see consistent snapshots under continuous publication.
///
/// With `WEFT_STAMPS=1`, as in sanitizer builds, every page access is also checked for use after
/// reclamation.
struct PublicationLoadTests {
  private static let publicationCount =
    PageGenerations.areKept || ProcessInfo.processInfo.environment["WEFT_SOAK"] == "1"
    ? 100_000 : 1000

  @Test func everySnapshotIsWholeHoweverManyArePublished() throws {
    let memory = try SnapshotMemory(pageCount: 8192, entryCountMax: 16)
    var author = try SnapshotGenerator(memory: memory)
    author.publish()
    let watch = Watch()
    let readers = (0..<3).map { number in
      // The last reader goes offline between iterations.
      ReaderThread(memory: memory, worker: number, watch: watch, isSleeper: number == 2)
    }
    let deadline = Date(timeIntervalSinceNow: 3600)
    while author.publishedCount < Self.publicationCount || readers.contains(where: \.hasSeenLittle),
      Date() < deadline
    {
      author.publish()
      watch.announce(author.generation)
    }
    for reader in readers { reader.end() }
    author.reclaim()
    #expect(author.publishedCount >= Self.publicationCount)
    #expect(watch.problemCount == 0, "things in one snapshot did not fit together")
    #expect(PageGenerations.violationCount(in: memory.pages) == 0)
    #expect(author.retiredPageCount == 0, "nobody reads any more, so every page came back")
    for reader in readers { #expect(!reader.hasSeenLittle) }
  }

  #if WEFT_STAMPS
  /// Positive control for the use-after-reclamation check.
  @Test func readingWhileOfflineIsAViolation() throws {
    let memory = try SnapshotMemory(pageCount: 8192, entryCountMax: 16)
    var author = try SnapshotGenerator(memory: memory)
    author.publish()
    let reader = SnapshotReader(memory: memory, worker: 0)
    reader.goOnline()
    let held = reader.refresh()
    var random = SeededGenerator(seed: testSeed())
    #expect(SnapshotGenerator.problemCount(in: held, random: &random) == 0)
    #expect(PageGenerations.violationCount(in: memory.pages) == 0)
    reader.goOffline()
    for _ in 0..<100 { author.publish() }
    #expect(SnapshotGenerator.problemCount(in: held, random: &random) > 0)
    #expect(PageGenerations.violationCount(in: memory.pages) > 0)
  }
  #endif
}

/// State shared by the writer and the reader threads.
private final class Watch: Sendable {
  private let announced = Atomic<UInt64>(0)
  private let problems = Atomic<Int>(0)

  /// Records that `generation` has been published.
  func announce(_ generation: UInt64) { announced.store(generation, ordering: .releasing) }

  /// The minimum generation that a subsequent refresh may return.
  var oldestAllowed: UInt64 { announced.load(ordering: .acquiring) }

  func add(_ count: Int) { problems.add(count, ordering: .relaxed) }

  var problemCount: Int { problems.load(ordering: .relaxed) }
}

/// A thread that repeatedly refreshes and validates the snapshot.
private final class ReaderThread: Sendable {
  private let isStopping = Atomic<Bool>(false)
  private let seenCount = Atomic<Int>(0)
  private let hasEnded = DispatchSemaphore(value: 0)

  init(memory: SnapshotMemory, worker: Int, watch: Watch, isSleeper: Bool) {
    Thread { [self] in
      let reader = SnapshotReader(memory: memory, worker: worker)
      var random = SeededGenerator(seed: testSeed(UInt64(worker)))
      var last: UInt64 = 0
      reader.goOnline()
      while !isStopping.load(ordering: .relaxed) {
        let oldest = watch.oldestAllowed
        let snapshot = reader.refresh()
        if snapshot.generation > last { seenCount.add(1, ordering: .relaxed) }
        if snapshot.generation < max(oldest, last) { watch.add(1) }
        last = snapshot.generation
        watch.add(SnapshotGenerator.problemCount(in: snapshot, random: &random))
        if isSleeper {
          reader.goOffline()
          usleep(100)
          reader.goOnline()
        }
      }
      reader.goOffline()
      hasEnded.signal()
    }.start()
  }

  /// Whether the reader has seen too few generations for a meaningful test.
  var hasSeenLittle: Bool { seenCount.load(ordering: .relaxed) < 100 }

  func end() {
    isStopping.store(true, ordering: .relaxed)
    hasEnded.wait()
  }
}
