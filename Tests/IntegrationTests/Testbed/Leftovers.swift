// SPDX-License-Identifier: Apache-2.0

import Foundation
import Laboratory
import Synchronization

/// Cleans up processes, namespaces and files when the test run exits or is interrupted.
///
/// This is a fallback: tests normally remove what they create.
enum Leftovers {
  private struct List {
    var processes: Set<pid_t> = []
    var namespaces: Set<String> = []
    var scratch: URL?
  }

  private static let list = Mutex(List())
  private static let interruption = Atomic<Int32>(0)
  private static let watch: Void = watchForTheEnd()

  /// Registers a process to kill at exit.
  static func add(process: pid_t) {
    _ = watch
    list.withLock { _ = $0.processes.insert(process) }
  }

  static func forget(process: pid_t) {
    list.withLock { _ = $0.processes.remove(process) }
  }

  /// Registers a namespace to delete at exit.
  static func add(namespace: String) {
    _ = watch
    list.withLock { _ = $0.namespaces.insert(namespace) }
  }

  static var namespaces: [String] { list.withLock { $0.namespaces.sorted() } }

  static func forget(namespace: String) {
    list.withLock { _ = $0.namespaces.remove(namespace) }
  }

  /// Returns this run's temporary directory, world-readable because some processes are
  /// unprivileged.
  static func scratch() throws -> URL {
    _ = watch
    return try list.withLock { list in
      if let scratch = list.scratch { return scratch }
      let directory = FileManager.default.temporaryDirectory
        .appendingPathComponent("weft-tests-\(getpid())", isDirectory: true)
      try FileManager.default.createDirectory(
        at: directory, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o755])
      list.scratch = directory
      return directory
    }
  }

  private static func watchForTheEnd() {
    // Not SIG_IGN, which child processes would inherit.
    for number in [SIGINT, SIGTERM, SIGHUP] {
      signal(number) { Leftovers.interruption.store($0, ordering: .relaxed) }
    }
    atexit { Leftovers.remove() }
    Thread.detachNewThread {
      while interruption.load(ordering: .relaxed) == 0 { Thread.sleep(forTimeInterval: 0.05) }
      remove()
      _exit(128 + interruption.load(ordering: .relaxed))
    }
  }

  private static func remove() {
    let rest = list.withLock { list in
      defer { list = List() }
      return list
    }
    for process in rest.processes { kill(-process, SIGKILL) }
    for namespace in rest.namespaces {
      TestNamespace.removeSettings(of: namespace)
      LabHost(name: namespace).delete()
    }
    if let scratch = rest.scratch { try? FileManager.default.removeItem(at: scratch) }
  }
}
