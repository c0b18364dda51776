// SPDX-License-Identifier: Apache-2.0

import Foundation
import Glibc
import Laboratory
import TestSupport
import Testing

let isRoot = geteuid() == 0

/// The skip message for tests that need root.
let rootComment: Comment = "not run: needs root, for bpf(2) and network namespaces"

struct TestFailure: Error, CustomStringConvertible {
  let description: String

  init(_ description: String) { self.description = description }

  static func errno(_ call: String) -> TestFailure {
    TestFailure("\(call) failed with errno \(Glibc.errno)")
  }
}

/// Runs `body` on a new thread in an anonymous network namespace.
///
/// The namespace disappears with the thread and its last socket. IPv6 is disabled to prevent
/// background traffic.
func inNewNamespace<Value: Sendable>(
  _ body: @Sendable () throws -> Value
) async throws -> Value {
  try await onOwnThread {
    try enterNewNetworkNamespace()
    for scope in ["all", "default"] {
      try write("1", to: "/proc/sys/net/ipv6/conf/\(scope)/disable_ipv6")
    }
    return try body()
  }
}

/// Looks up a libc function that Swift does not import.
func function(_ name: String) throws -> UnsafeMutableRawPointer {
  guard let address = unsafe dlsym(nil, name) else { throw TestFailure("there is no \(name)") }
  return unsafe address
}

/// Runs `body` on a dedicated thread within the current task, so that `#expect` works.
func onOwnThread<Value: Sendable>(
  _ body: @Sendable () throws -> Value
) async throws -> Value {
  let thread = ThreadExecutor()
  defer { thread.stop() }
  return try await withTaskExecutorPreference(thread) { try body() }
}

private final class ThreadExecutor: TaskExecutor, @unchecked Sendable {
  private let condition = NSCondition()
  private var jobs: [UnownedJob] = []
  private var isStopped = false

  init() {
    Thread.detachNewThread { [self] in
      while let job = next() { unsafe job.runSynchronously(on: asUnownedTaskExecutor()) }
    }
  }

  func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    condition.withLock { jobs.append(job) }
    condition.signal()
  }

  func stop() {
    condition.withLock { isStopped = true }
    condition.signal()
  }

  private func next() -> UnownedJob? {
    condition.lock()
    defer { condition.unlock() }
    while jobs.isEmpty, !isStopped { condition.wait() }
    return jobs.isEmpty ? nil : jobs.removeFirst()
  }
}

/// Runs a command in the calling thread's namespace. Throws on a nonzero exit status.
func run(_ command: String) throws { try Command.shell(command) }

/// Creates and brings up the single-queue veth pair `left` and `right`.
func makePair() throws {
  try run(
    "ip link add left numrxqueues 1 numtxqueues 1 "
      + "type veth peer name right numrxqueues 1 numtxqueues 1")
  try run("ip link set left address 02:00:00:00:00:01")
  try run("ip address add 192.0.2.1/24 dev left")
  try run("ip link set left up")
  try run("ip link set right up")
}

func interfaceIndex(_ name: String) throws -> UInt32 {
  let index = unsafe if_nametoindex(name)
  guard index != 0 else { throw TestFailure("there is no interface \(name)") }
  return index
}

/// Polls a condition for about 30 s.
func eventually(_ isSo: () throws -> Bool) rethrows -> Bool {
  try becomesTrue(within: .seconds(30), isSo)
}

private func write(_ text: String, to path: String) throws {
  let file = unsafe open(path, O_WRONLY)
  guard file >= 0 else { throw TestFailure.errno("open \(path)") }
  defer { _ = close(file) }
  guard unsafe Glibc.write(file, text, text.utf8.count) == text.utf8.count else {
    throw TestFailure.errno("write \(path)")
  }
}
