// SPDX-License-Identifier: Apache-2.0

/// Which weft-kube of a node tells weftd, while a new pod runs beside the old one.
///
/// Both see the same cluster at different moments, and would undo each other's changes.
struct NodeLeaderLock {
  /// Locked by the one whose turn it is.
  private let turn: Int32?
  /// Locked by all, shared.
  private let presence: Int32?
  private var isTaken: Bool = false

  /// Its files are beside the socket of weftd; without them it is alone.
  init(socket: String) {
    (turn, presence) = (
      SystemCalls.openLock("\(socket).kube-turn"), SystemCalls.openLock("\(socket).kube")
    )
    if let presence { _ = SystemCalls.lock(presence, isShared: true) }
  }

  /// Whether it is this one's turn, which then lasts until it ends.
  mutating func take() -> Bool {
    isTaken = isTaken || turn.map { SystemCalls.lock($0) } ?? true
    return isTaken
  }

  /// For one that is about to end: whether no other stays.
  func leave() -> Bool { presence.map { SystemCalls.lock($0) } ?? true }
}
