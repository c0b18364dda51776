// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@testable import Store

/// Disk-full handling, on a small private tmpfs.
@Suite(.enabled(if: isRoot, rootComment)) struct StoreFullTests {
  let directory: TemporaryFolder

  init() throws { directory = try TemporaryFolder() }

  @Test func fullDiskChangesNothingAndFreeSpaceIsUsed() async throws {
    let path = directory()
    let filler = directory("filler")
    try await withDisk(on: directory.path, size: 400 << 10) {
      try write(Data(count: 100 << 10), to: filler)
      var count = 0
      do {
        let store = try StoreDatabase(path: path)
        let error = fill(store, &count)
        guard error == .full(path), count > 10 else { throw TestFailure(description: "\(count)") }
        try require(store, holds: count)
      }
      // The WAL cannot be checkpointed now, so it is kept.
      try require(StoreDatabase(path: path), holds: count)
      try FileManager.default.removeItem(atPath: filler)
      let store = try StoreDatabase(path: path)
      try store.write([.held(count)])
      try require(store, holds: count + 1)
    }
  }

  @Test func noHalfStoreIsMadeOnAFullDisk() async throws {
    let path = directory()
    let (error, files) = try await withDisk(on: directory.path, size: 8 << 10) { [directory] in
      (refusal(path), try FileManager.default.contentsOfDirectory(atPath: directory.path))
    }
    #expect(error == .full(path))
    #expect(files == [])
  }
}

/// Stores addresses until a write fails.
private func fill(_ store: StoreDatabase, _ count: inout Int) -> StoreError? {
  do throws(StoreError) {
    while count < 100_000 {
      try store.write([.held(count)])
      count += 1
    }
    return nil
  } catch { return error }
}

private func require(_ store: StoreDatabase, holds count: Int) throws {
  let held = try store.contents().held
  guard held == (0..<count).map(StoredAllocation.init) else {
    throw TestFailure(description: "\(held.count) addresses are held, not \(count)")
  }
}
