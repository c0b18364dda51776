// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import Policy

/// How far weft-kube has told of its cluster in this run.
struct KubernetesSyncState {
  /// What the next `KubernetesDelta` has to name; nil: the whole state has to come.
  private(set) var revision: UInt64?
  /// When weft-kube last said that it watches the cluster; earlier versions never do.
  private(set) var receivedAt: MeshInstant?
  /// Whether a whole state has come.
  private(set) var hasBegun: Bool = false
  /// Bytes of changes that may still come.
  private var room: Int = 0

  /// A whole state has come; after as many bytes of changes as it may have the next one has to,
  /// which bounds what is kept.
  mutating func begin(at revision: UInt64?, now: MeshInstant) {
    (self.revision, room, hasBegun) = (revision, KubernetesState.lengthMax, true)
    receivedAt = revision == nil ? nil : now
  }

  /// A change of so many bytes has come.
  mutating func advance(by change: KubernetesDelta, length: Int, now: MeshInstant) {
    if change.isEmpty { receivedAt = now } else { room -= length }
    revision = room > 0 ? revision.map { $0 &+ 1 } : nil
  }
}
