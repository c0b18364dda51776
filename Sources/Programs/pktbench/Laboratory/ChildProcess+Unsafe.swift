// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Foundation
import Synchronization

/// A program that this one has started, with pipes for its input and for all that it prints.
///
/// Foundation's `Process` talks to itself over the loopback interface, and waits for ever in a
/// network namespace where that is down.
///
/// Proof of safety: the words are lent for one call, and there are as many zeros among them as C is
/// told, or more.
final class ChildProcess: Sendable {
  let identifier: Int32
  let input: FileHandle
  let output: FileHandle
  /// Once it has ended, its number may be another process's.
  private let hasEnded: Mutex<Bool> = Mutex(false)

  /// Starts it, as a child of the calling thread; somebody has to call `wait`.
  init(_ command: [String]) throws(ScenarioError) {
    let (toChild, fromChild): (Pipe, Pipe) = (Pipe(), Pipe())
    identifier = unsafe claboratory_spawn(
      command.flatMap(\.utf8CString), UInt32(command.count),
      toChild.fileHandleForReading.fileDescriptor, fromChild.fileHandleForWriting.fileDescriptor)
    try? toChild.fileHandleForReading.close()
    try? fromChild.fileHandleForWriting.close()
    (input, output) = (toChild.fileHandleForWriting, fromChild.fileHandleForReading)
    guard identifier > 0 else {
      throw ScenarioError(
        .unavailable, "\(command.first ?? "") cannot be started: errno \(-identifier)")
    }
  }

  var isRunning: Bool { !hasEnded.withLock { $0 } }

  /// Sends it a signal, unless it has ended.
  func signal(_ number: Int32) {
    hasEnded.withLock { if !$0 { kill(identifier, number) } }
  }

  /// Waits for its end, once; gives its status as a shell does.
  @discardableResult
  func wait() -> Int32 {
    _ = claboratory_await(identifier, false)
    hasEnded.withLock { $0 = true }
    return claboratory_await(identifier, true)
  }
}
