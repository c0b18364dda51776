// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Posix

/// A thread of this process, as the scheduler sees it.
///
/// Proof of safety: all buffers are local and passed with their lengths.
public struct KernelThread: Hashable, Sendable {
  public static var current: KernelThread { KernelThread(identifier: clinux_thread_identifier()) }

  public static var all: [KernelThread] {
    Files.entries(of: "/proc/self/task").compactMap { CInt($0) }.map(KernelThread.init)
  }

  public let identifier: CInt

  public init(identifier: CInt) { self.identifier = identifier }

  /// The online cores of the affinity mask, ascending. Empty if the thread has ended.
  var allowedCores: [Int] {
    var numbers = [UInt32](repeating: 0, count: 1024)
    let count: CInt = unsafe clinux_allowed_cores(identifier, &numbers, numbers.count)
    return numbers.prefix(max(Int(count), 0)).map { Int($0) }
  }

  /// Returns false if none of the cores is available.
  @discardableResult
  func restrict(to cores: [Int]) -> Bool {
    unsafe clinux_restrict_thread(identifier, cores.map { UInt32($0) }, cores.count) == 0
  }

  /// The processor time so far, in nanoseconds.
  public var runTime: UInt64 { clinux_thread_time(identifier) }

  public var isRunnable: Bool {
    let text: String = Files.text("/proc/self/task/\(identifier)/stat", limit: 64) ?? ""
    return text.utf8.split(separator: UInt8(ascii: " "), maxSplits: 2).dropFirst(2).first?.first
      == UInt8(ascii: "R")
  }
}
