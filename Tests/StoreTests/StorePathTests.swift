// SPDX-License-Identifier: Apache-2.0

import Foundation
import Glibc
import Inet
import Testing

@testable import Store

/// What operators run into with paths, permissions and full disks.
@Suite struct StorePathTests {
  let folder: TemporaryFolder

  init() throws { folder = try TemporaryFolder() }

  @Test func folderOrDeviceInPlaceOfTheFileIsRefused() {
    #expect(refusal(folder.path) == .noFile(folder.path))
    #expect(refusal("\(folder.path)/new/") == .noFile("\(folder.path)/new/"))
    #expect(refusal("/dev/null") == .noFile("/dev/null"))
  }

  @Test func pathThatLeadsNowhereIsRefused() throws {
    try write(Data(), to: folder("file"))
    for path in ["", folder("file/store.db")] {
      guard case .unreachable(path, _)? = refusal(path) else {
        Issue.record("\(path): \(String(describing: refusal(path)))")
        continue
      }
    }
  }

  @Test func linkIsFollowedAndTheLogIsBesideTheFile() throws {
    let manager = FileManager.default
    try manager.createDirectory(atPath: folder("disk"), withIntermediateDirectories: false)
    try StoreFile(path: folder("disk/a.db")).write([.held(1)])
    try manager.createSymbolicLink(atPath: folder(), withDestinationPath: "disk/a.db")
    try manager.createSymbolicLink(atPath: folder("other"), withDestinationPath: "disk")
    let store = try StoreFile(path: folder())
    #expect(try store.contents().held == [HeldAddress(1)])
    #expect(manager.fileExists(atPath: folder("disk/a.db-wal")))
    #expect(refusal(folder("other/a.db")) == .inUse(folder("other/a.db"), by: ownName))
  }

  @Test func linkToNothingIsNoReasonForANewStore() throws {
    let manager = FileManager.default
    try manager.createSymbolicLink(atPath: folder(), withDestinationPath: "disk/a.db")
    #expect(refusal(folder()) == .brokenLink(folder()))
    try manager.createSymbolicLink(atPath: folder("loop"), withDestinationPath: "loop")
    guard case .unreachable? = refusal(folder("loop")) else {
      return #expect(refusal(folder("loop")) == nil)
    }
  }

  @Test func longPathsWorkUpToTheLimit() throws {
    let rest = StorePlace.pathMax - folder.path.utf8.count - 1
    let parts = "\(String(repeating: "a", count: 200))/"
    let path = folder(parts + String(repeating: "b", count: rest - parts.utf8.count))
    #expect(path.utf8.count == StorePlace.pathMax)
    try StoreFile(path: path).write([.held(1)])
    #expect(try StoreFile(path: path).contents().held == [HeldAddress(1)])
    #expect(refusal("\(path)b") == .longPath("\(path)b"))
    let longer = folder(String(repeating: "c", count: 5000))
    #expect(refusal(longer) == .longPath(longer))
    #expect(StoreError.longPath(longer).description.utf8.count < 200)
  }

  @Test func secondDaemonIsToldWhoHasTheStore() async throws {
    let store = try StoreFile(path: folder())
    try store.write([.held(1)])
    #expect(refusal(folder()) == .inUse(folder(), by: ownName))
    let path = folder()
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
    let store = try StoreFile(path: folder())
    try store.write([.held(1)])
    try write(bytes(of: folder("store.db-wal")), to: folder("lost.db-wal"))
    #expect(refusal(folder("lost.db")) == .lostFile(folder("lost.db"), folder("lost.db-wal")))
    #expect(!FileManager.default.fileExists(atPath: folder("lost.db")))
  }

  @Test(.enabled(if: isRoot, rootComment))
  func readOnlyDiskIsNamed() async throws {
    let path = folder()
    let errors = try await withDisk(on: folder.path, size: 1 << 20) { [folder] in
      try StoreFile(path: path).write([.held(1)])
      try makeReadOnly(folder.path)
      return [refusal(path), refusal(folder("new.db"))]
    }
    #expect(errors[0] == .readOnly(path, "Read-only file system"))
    #expect(errors[1] == .readOnly(folder("new.db"), "Read-only file system"))
  }

  @Test(.enabled(if: isRoot, rootComment))
  func storeOnAReadOnlyDiskIsReadWithItsLog() async throws {
    let (closed, crashed) = (folder("a?b#c%41.db"), folder("crashed.db"))
    let found = try await withDisk(on: folder.path, size: 1 << 20) { [folder] in
      do {
        let store = try StoreFile(path: closed)
        try store.write([.held(1), .held(2)])
        for ending in ["", "-wal"] { try write(bytes(of: closed + ending), to: crashed + ending) }
        withExtendedLifetime(store) {}
      }
      try makeReadOnly(folder.path)
      #expect(throws: StoreError.self) { try StoreFile.contents(ofReadOnly: folder("none.db")) }
      return try [closed, crashed].map { try StoreFile.contents(ofReadOnly: $0).held }
    }
    #expect(found == Array(repeating: [HeldAddress(1), HeldAddress(2)], count: 2))
  }

  @Test(.enabled(if: isRoot, rootComment))
  func fileAndFolderOfSomebodyElseAreNamed() async throws {
    try StoreFile(path: folder()).write([.held(1)])
    chmodding(folder.path, 0o755)
    let (path, new) = (folder(), folder("new.db"))
    let errors = try await asNobody { [refusal(path), refusal(new)] }
    #expect(errors == [path, new].map { .readOnly($0, "Permission denied") })
    chmodding(path, 0o666)
    let error = try await asNobody { refusal(path) }
    guard case .readOnly(path, _)? = error else { return #expect(error == nil) }
    #expect(try StoreFile(path: path).contents().held == [HeldAddress(1)])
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
