// SPDX-License-Identifier: Apache-2.0

/// Elects one weft-kube per node to update weftd while old and new pods overlap. Two would
/// overwrite each other's changes.
struct NodeLeaderLock {
  /// The file that the leader locks exclusively.
  private let turn: Int32?
  /// The file on which every instance holds a shared lock.
  private let presence: Int32?
  private var isTaken: Bool = false

  /// Opens lock files next to weftd's socket. If that fails, this instance assumes it is alone.
  init(socket: String) {
    (turn, presence) = (
      SystemCalls.openLock("\(socket).kube-turn"), SystemCalls.openLock("\(socket).kube")
    )
    if let presence { _ = SystemCalls.lock(presence, isShared: true) }
  }

  /// Tries to become the leader. Leadership lasts until the process exits.
  mutating func take() -> Bool {
    isTaken = isTaken || turn.map { SystemCalls.lock($0) } ?? true
    return isTaken
  }

  /// Returns whether this is the last instance. Call only when exiting.
  func leave() -> Bool { presence.map { SystemCalls.lock($0) } ?? true }
}
