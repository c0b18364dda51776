// SPDX-License-Identifier: Apache-2.0

import Foundation
import Glibc
import Inet
import Testing

@testable import Store

/// Path, permission and locking errors.
@Suite struct StorePathTests {
  let directory: TemporaryFolder

  init() throws { directory = try TemporaryFolder() }

  @Test func folderOrDeviceInPlaceOfTheFileIsRefused() {
    #expect(refusal(directory.path) == .noFile(directory.path))
    #expect(refusal("\(directory.path)/new/") == .noFile("\(directory.path)/new/"))
    #expect(refusal("/dev/null") == .noFile("/dev/null"))
  }

  @Test func pathThatLeadsNowhereIsRefused() throws {
    try write(Data(), to: directory("file"))
    for path in ["", directory("file/store.db")] {
      guard case .unreachable(path, _)? = refusal(path) else {
        Issue.record("\(path): \(String(describing: refusal(path)))")
        continue
      }
    }
  }

  @Test func linkIsFollowedAndTheLogIsBesideTheFile() throws {
    let manager = FileManager.default
    try manager.createDirectory(atPath: directory("disk"), withIntermediateDirectories: false)
    try StoreDatabase(path: directory("disk/a.db")).write([.held(1)])
    try manager.createSymbolicLink(atPath: directory(), withDestinationPath: "disk/a.db")
    try manager.createSymbolicLink(atPath: directory("other"), withDestinationPath: "disk")
    let store = try StoreDatabase(path: directory())
    #expect(try store.contents().held == [StoredAllocation(1)])
    #expect(manager.fileExists(atPath: directory("disk/a.db-wal")))
    #expect(refusal(directory("other/a.db")) == .inUse(directory("other/a.db"), by: ownName))
  }

  @Test func linkToNothingIsNoReasonForANewStore() throws {
    let manager = FileManager.default
    try manager.createSymbolicLink(atPath: directory(), withDestinationPath: "disk/a.db")
    #expect(refusal(directory()) == .brokenLink(directory()))
    try manager.createSymbolicLink(atPath: directory("loop"), withDestinationPath: "loop")
    guard case .unreachable? = refusal(directory("loop")) else {
      return #expect(refusal(directory("loop")) == nil)
    }
  }

  @Test func longPathsWorkUpToTheLimit() throws {
    let rest = StoreLocation.pathMax - directory.path.utf8.count - 1
    let parts = "\(String(repeating: "a", count: 200))/"
    let path = directory(parts + String(repeating: "b", count: rest - parts.utf8.count))
    #expect(path.utf8.count == StoreLocation.pathMax)
    try StoreDatabase(path: path).write([.held(1)])
    #expect(try StoreDatabase(path: path).contents().held == [StoredAllocation(1)])
    #expect(refusal("\(path)b") == .longPath("\(path)b"))
    let longer = directory(String(repeating: "c", count: 5000))
    #expect(refusal(longer) == .longPath(longer))
    #expect(StoreError.longPath(longer).description.utf8.count < 200)
  }

  @Test func secondDaemonIsToldWhoHasTheStore() async throws {
    let store = try StoreDatabase(path: directory())
    try store.write([.held(1)])
    #expect(refusal(directory()) == .inUse(directory(), by: ownName))
    let path = directory()
    await #expect(processExitsWith: .success) { [path = path as String] in
      guard case .inUse(path, let user?)? = refusal(path) else {
        throw TestFailure(description: "\(String(describing: refusal(path)))")
      }
      #expect(user.hasSuffix(", process \(getppid())"))
    }
    try store.write([.held(2)])
    #expect(try store.contents().held.count == 2)
  }

  @Test func logWithoutItsStoreIsNoReasonForANewStore() throws {
    let store = try StoreDatabase(path: directory())
    try store.write([.held(1)])
    try write(bytes(of: directory("store.db-wal")), to: directory("lost.db-wal"))
    #expect(
      refusal(directory("lost.db")) == .lostFile(directory("lost.db"), directory("lost.db-wal")))
    #expect(!FileManager.default.fileExists(atPath: directory("lost.db")))
  }

  @Test(.enabled(if: isRoot, rootComment))
  func readOnlyDiskIsNamed() async throws {
    let path = directory()
    let errors = try await withDisk(on: directory.path, size: 1 << 20) { [directory] in
      try StoreDatabase(path: path).write([.held(1)])
      try makeReadOnly(directory.path)
      return [refusal(path), refusal(directory("new.db"))]
    }
    #expect(errors[0] == .readOnly(path, "Read-only file system"))
    #expect(errors[1] == .readOnly(directory("new.db"), "Read-only file system"))
  }

  @Test(.enabled(if: isRoot, rootComment))
  func storeOnAReadOnlyDiskIsReadWithItsLog() async throws {
    let (closed, crashed) = (directory("a?b#c%41.db"), directory("crashed.db"))
    let found = try await withDisk(on: directory.path, size: 1 << 20) { [directory] in
      do {
        let store = try StoreDatabase(path: closed)
        try store.write([.held(1), .held(2)])
        for ending in ["", "-wal"] { try write(bytes(of: closed + ending), to: crashed + ending) }
        withExtendedLifetime(store) {}
      }
      try makeReadOnly(directory.path)
      #expect(throws: StoreError.self) {
        try StoreDatabase.contents(ofReadOnly: directory("none.db"))
      }
      return try [closed, crashed].map { try StoreDatabase.contents(ofReadOnly: $0).held }
    }
    #expect(found == Array(repeating: [StoredAllocation(1), StoredAllocation(2)], count: 2))
  }

  @Test(.enabled(if: isRoot, rootComment))
  func fileAndFolderOfSomebodyElseAreNamed() async throws {
    try StoreDatabase(path: directory()).write([.held(1)])
    chmodding(directory.path, 0o755)
    let (path, new) = (directory(), directory("new.db"))
    let errors = try await asNobody { [refusal(path), refusal(new)] }
    #expect(errors == [path, new].map { .readOnly($0, "Permission denied") })
    chmodding(path, 0o666)
    let error = try await asNobody { refusal(path) }
    guard case .readOnly(path, _)? = error else { return #expect(error == nil) }
    #expect(try StoreDatabase(path: path).contents().held == [StoredAllocation(1)])
  }

  @Test func errorsNameTheFileAndWhatToDo() {
    let path = "/var/lib/weft/store.db"
    let errors: [StoreError] = [
      .unreachable(path, "Not a directory"), .noFile(path), .longPath(path), .brokenLink(path),
      .lostFile(path, "\(path)-wal"), .readOnly(path, "Permission denied"), .full(path),
      .foreign(path), .damaged(path, "it is empty"), .newer(path, version: 2, known: 1),
      .inUse(path, by: "weftd, process 7"), .inUse(path, by: nil), .moved(path),
      .failed(path, "Input/output error"),
    ]
    for error in errors {
      let parts = error.description.split(separator: "; ")
      #expect(parts.count == 2 && parts[0].contains(path), "\(error)")
    }
  }

  private func chmodding(_ path: String, _ mode: mode_t) {
    #expect(unsafe chmod(path, mode) == 0)
  }

  private var ownName: String { "this process, \(getpid())" }
}
