// SPDX-License-Identifier: Apache-2.0

/// Elects one weft-kube per node to update weftd while old and new pods overlap. Two would
/// overwrite each other's changes.
struct NodeLeaderLock {
  /// The descriptor that the leader locks exclusively; nil if its file cannot be opened.
  private let leaderFile: Int32?
  /// The descriptor on which every instance holds a shared lock; nil if it cannot be opened.
  private let presenceFile: Int32?
  private var isLeader: Bool = false

  /// Opens lock files next to weftd's socket. If that fails, this instance assumes it is alone.
  init(socket: String) {
    (leaderFile, presenceFile) = (
      SystemCalls.openLock("\(socket).kube-turn"), SystemCalls.openLock("\(socket).kube")
    )
    if let presenceFile { _ = SystemCalls.lock(presenceFile, isShared: true) }
  }

  /// Tries to become the leader. Leadership lasts until the process exits.
  mutating func take() -> Bool {
    isLeader = isLeader || leaderFile.map { SystemCalls.lock($0) } ?? true
    return isLeader
  }

  /// Returns whether this is the last instance. Call only when exiting.
  func leave() -> Bool { presenceFile.map { SystemCalls.lock($0) } ?? true }
}
