// SPDX-License-Identifier: Apache-2.0

import Foundation
import Glibc
import TestSupport
import Testing

@testable import Store

/// Kills processes during writes; `WEFT_KILLS` sets how many.
@Suite struct StoreCrashTests {
  private let directory: TemporaryFolder
  private let kills: Int
  private let seed = testSeed()

  init() throws {
    directory = try TemporaryFolder()
    kills = ProcessInfo.processInfo.environment["WEFT_KILLS"].flatMap(Int.init) ?? 4
  }

  @Test func nothingAcknowledgedIsLostByKilling() async throws {
    var generator = SeededGenerator(seed: seed)
    var last = 0
    for index in 0..<kills {
      let delay = UInt32(generator.number(below: 40_000))
      // Every second process completes a write first, even on a slow machine.
      last = try await countAfterKilling(
        path: directory(), after: delay, isWriting: index % 2 == 0, atLeast: last)
      #expect(last > 0, "seed \(seed)")
    }
  }

  @Test func storeIsWholeOrNotThereWhenKilledWhileItIsMade() async throws {
    var generator = SeededGenerator(seed: seed)
    for index in 0..<kills {
      let delay = UInt32(generator.number(below: 6000))
      _ = try await countAfterKilling(
        path: directory("\(index).db"), after: delay, isWriting: false, atLeast: 0)
    }
  }

  /// Kills a writer process and returns the number of address pairs stored.
  ///
  /// `delay` is in microseconds from process start or, with `isWriting`, from the first
  /// acknowledged write.
  private func countAfterKilling(
    path: String, after delay: UInt32, isWriting: Bool, atLeast last: Int
  ) async throws -> Int {
    let told = "\(path).told"
    if last == 0 { try write(Data(), to: told) }
    await #expect(processExitsWith: .signal(SIGKILL)) {
      [
        path = path as String, told = told as String, delay = delay as UInt32,
        isWriting = isWriting as Bool
      ] in
      if !isWriting { killThisProcess(after: delay) }
      try holdPairs(path: path, telling: told) { if isWriting { killThisProcess(after: delay) } }
    }
    let held = try StoreDatabase(path: path).contents().held
    let count = held.count / 2
    #expect(
      held == StoredAllocation.pairs(count, apart: pair),
      "whole transactions without a gap, seed \(seed)")
    #expect(count >= max(try bytes(of: told).count, last), "seed \(seed)")
    return count
  }
}

/// How far apart the addresses of a pair are.
private let pair = 1 << 19

private func killThisProcess(after delay: UInt32) {
  Thread.detachNewThread {
    usleep(delay)
    kill(getpid(), SIGKILL)
  }
}

/// Stores address pairs forever, appending a byte to the file `told` per acknowledgement. Calls
/// `begun` after the first.
private func holdPairs(
  path: String, telling told: String, begun: @escaping @Sendable () -> Void
) throws {
  let store = try StoreDatabase(path: path)
  let first = try store.contents().held.count / 2
  let acknowledged = try FileHandle(forWritingTo: URL(filePath: told))
  try acknowledged.truncate(atOffset: UInt64(first))
  try acknowledged.seekToEnd()
  let writer = StoreWriter(store)
  writer.save([.held(first), .held(pair + first)]) { result in
    guard case .success = result else { return }
    try? acknowledged.write(contentsOf: [1])
    begun()
  }
  var index = first + 1
  while true {
    for _ in 0..<20 {
      writer.save([.held(index), .held(pair + index)]) { result in
        if case .success = result { try? acknowledged.write(contentsOf: [1]) }
      }
      index += 1
    }
    usleep(200)
  }
}
