// SPDX-License-Identifier: Apache-2.0

import Dispatch
import Foundation
import Inet
import Synchronization
import Testing

@testable import Store

@Suite struct StoreWriterTests {
  let directory: TemporaryFolder

  init() throws { directory = try TemporaryFolder() }

  /// Records save completions in order.
  final class Log: Sendable {
    let entries = Mutex<[(name: Int, error: StoreError?)]>([])

    func entry(_ name: Int) -> StoreWriter.Completion {
      { result in
        var error: StoreError?
        if case .failure(let failure) = result { error = failure }
        self.entries.withLock { $0.append((name, error)) }
      }
    }

    var names: [Int] { entries.withLock { $0.map(\.name) } }
    var errors: [StoreError?] { entries.withLock { $0.map(\.error) } }
  }

  @Test func parallelSavesAreAllWrittenAndToldOnce() async throws {
    let writer = StoreWriter(try StoreDatabase(path: directory()))
    let log = Log()
    DispatchQueue.concurrentPerform(iterations: 8) { part in
      for index in 0..<250 {
        let name = part * 250 + index
        writer.save([.held(name)], then: log.entry(name))
      }
    }
    writer.close()
    #expect(log.errors.allSatisfy { $0 == nil })
    #expect(log.names.sorted() == Array(0..<2000))
    for part in 0..<8 {
      let own = log.names.filter { $0 / 250 == part }
      #expect(own == own.sorted(), "told in the order of saving")
    }
    #expect(
      try StoreDatabase(path: directory()).contents().held
        == (0..<2000).map { StoredAllocation($0) })
  }

  @Test func stateOfALargeClusterIsKept() throws {
    let (file, key) = (
      try StoreDatabase(path: directory()), RecordKey(kind: "kubernetes", name: "state")
    )
    let json = String(repeating: "1", count: 33 << 20)
    try file.write([.record(key, json: json)])
    #expect(try file.contents().records[key]?.utf8.count == 33 << 20)
  }

  @Test func savesThatWaitShareOneTransaction() throws {
    let writer = StoreWriter(try StoreDatabase(path: directory()))
    let gate = Gate(writer)
    let log = Log()
    let before = try bytes(of: directory("store.db-wal")).count
    for name in 0..<100 { writer.save([.held(1), .released(numbered(1))], then: log.entry(name)) }
    gate.open()
    waitForAll(writer)
    #expect(log.names == Array(0..<100))
    // Separate transactions would write at least 100 pages.
    #expect(try bytes(of: directory("store.db-wal")).count - before < 10 * 4096)
    writer.close()
  }

  @Test func refusedSavesLeaveTheOthersAlone() throws {
    let writer = StoreWriter(try StoreDatabase(path: directory()), sizeMax: 1000)
    let gate = Gate(writer)
    let log = Log()
    writer.save([.held(1)], then: log.entry(1))
    writer.save([.ring(key: "", nil)], then: log.entry(2))
    writer.save([.ring(key: "a", [UInt8](repeating: 1, count: 900))], then: log.entry(3))
    writer.save([.held(4)], then: log.entry(4))
    #expect(log.names == [2, 3])
    gate.open()
    writer.close()
    writer.save([.held(5)], then: log.entry(5))
    #expect(log.names == [2, 3, 1, 4, 5])
    #expect(log.errors.suffix(4) == [.overloaded, nil, nil, .closed])
    #expect(
      try StoreDatabase(path: directory()).contents().held == [
        StoredAllocation(1), StoredAllocation(4),
      ])
  }

  @Test func failureIsToldToAllThatItConcerns() throws {
    let writer = StoreWriter(try StoreDatabase(path: directory()))
    let log = Log()
    let gate = Gate(writer)
    writer.save([.held(1)], then: log.entry(1))
    writer.save([.held(2)], then: log.entry(2))
    try FileManager.default.removeItem(atPath: directory())
    gate.open()
    writer.close()
    writer.close()
    #expect(log.errors == [.moved(directory()), .moved(directory())])
  }

  @Test func whatFailedIsWrittenLaterWithItsLastValue() throws {
    let (writer, key) = (
      StoreWriter(try StoreDatabase(path: directory())), RecordKey(kind: "a", name: "b")
    )
    try FileManager.default.moveItem(atPath: directory(), toPath: directory("away"))
    for json in ["1", "2"] { writer.save([.record(key, json: json)], areLasting: true) { _ in } }
    waitForAll(writer)
    #expect(writer.condition.failure == .moved(directory()))
    #expect(writer.condition.backlog.changes == [.record(key, json: "2")])
    try FileManager.default.moveItem(atPath: directory("away"), toPath: directory())
    writer.close()
    #expect(writer.condition.failure == nil)
    #expect(try StoreDatabase(path: directory()).contents().records == [key: "2"])
  }

  private func waitForAll(_ writer: StoreWriter) {
    let done = DispatchSemaphore(value: 0)
    writer.save([]) { _ in done.signal() }
    done.wait()
  }
}

/// Blocks a writer until `open` is called.
private struct Gate {
  private let semaphore = DispatchSemaphore(value: 0)

  init(_ writer: StoreWriter) {
    let reached = DispatchSemaphore(value: 0)
    writer.save([]) { [semaphore] _ in
      reached.signal()
      semaphore.wait()
    }
    reached.wait()
  }

  func open() { semaphore.signal() }
}
