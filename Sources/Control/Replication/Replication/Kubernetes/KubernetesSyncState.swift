// SPDX-License-Identifier: Apache-2.0

internal import KubernetesAPI
internal import Mesh

/// The progress of synchronisation with weft-kube since startup.
struct KubernetesSyncState {
  /// The revision that the next `KubernetesDelta` must carry, or nil if a full state is required.
  private(set) var revision: UInt64?
  /// The time of the last weft-kube keepalive. Older versions send none.
  private(set) var receivedAt: MeshInstant?
  /// Whether a full state has been received.
  private(set) var hasBegun: Bool = false
  /// Bytes of deltas still accepted before a full state is required.
  private var room: Int = 0

  /// Records a full state. Another is required after `KubernetesState.lengthMax` bytes of deltas,
  /// which bounds memory use.
  mutating func begin(at revision: UInt64?, now: MeshInstant) {
    (self.revision, room, hasBegun) = (revision, KubernetesState.lengthMax, true)
    receivedAt = revision == nil ? nil : now
  }

  /// Records a delta of `length` bytes.
  mutating func advance(by change: KubernetesDelta, length: Int, now: MeshInstant) {
    if change.isEmpty { receivedAt = now } else { room -= length }
    revision = room > 0 ? revision.map { $0 &+ 1 } : nil
  }
}
