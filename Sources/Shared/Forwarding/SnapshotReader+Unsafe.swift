// SPDX-License-Identifier: Apache-2.0

public import CIntrinsics
public import Tables

/// A worker's RCU-style access to published snapshots.
///
/// While online, the worker calls `refresh()` once per iteration, which releases all older
/// snapshots. It goes offline before sleeping so that it never delays reclamation.
///
/// Proof of safety: `memory` is retained. The publication word always refers to a complete root
/// page, whose pages are not reused while this worker's word is at or below its generation.
@safe
public struct SnapshotReader: ~Copyable {
  private let memory: SnapshotMemory
  /// The address of page 0 of the snapshot memory.
  @usableFromInline let base: UnsafeRawPointer
  /// The index of the current snapshot's root page. Only the control plane writes it.
  @usableFromInline let publication: UnsafePointer<UInt64>
  /// The generation that this worker reads, or 0 while it sleeps. Only this worker writes it.
  @usableFromInline let reached: UnsafeMutablePointer<UInt64>
  /// An activity flag per MAC table entry, for ageing. Workers set it, the control plane clears it.
  @usableFromInline let marks: UnsafeMutablePointer<UInt8>

  /// Creates an offline reader. Each worker index may have only one, and a snapshot must already be
  /// published.
  public init(memory: SnapshotMemory, worker: Int) {
    self.memory = memory
    unsafe base = UnsafeRawPointer(memory.pages.base)
    unsafe publication = UnsafePointer(memory.publication)
    unsafe reached = memory.reached(worker: worker)
    unsafe marks = memory.seenMarks
    unsafe cintrinsics_store_release_64(memory.reached(worker: worker), 0)
  }

  /// Registers this worker as a reader.
  ///
  /// Generation 1 blocks all reclamation until the first `refresh()`.
  @inlinable
  public func goOnline() {
    unsafe cintrinsics_store_release_64(reached, 1)
    cintrinsics_fence_full()
  }

  /// Releases all snapshots until the next `goOnline()`.
  @inlinable
  public func goOffline() {
    unsafe cintrinsics_store_release_64(reached, 0)
  }

  /// Returns the newest snapshot and releases older ones, with one acquire load and one release
  /// store.
  @inlinable
  public func refresh() -> ForwardingSnapshot {
    let page = unsafe cintrinsics_load_acquire_64(publication)
    let root = unsafe (base + Int(page) &* 4096).assumingMemoryBound(to: SnapshotRoot.self)
    let generation = unsafe root.pointee.generation
    unsafe cintrinsics_store_release_64(reached, generation)
    let accessChecker = unsafe PageAccessChecker(
      base: base, root: UInt32(truncatingIfNeeded: page), generation: generation)
    return unsafe ForwardingSnapshot(base: base, root: root, accessChecker: accessChecker)
  }

  /// Marks a MAC table entry as recently seen. Writes only on a change, to avoid cache line
  /// bouncing.
  @inlinable
  public func mark(entry: UInt32) {
    let mark = unsafe marks + Int(entry)
    if unsafe cintrinsics_load_relaxed_8(mark) == 0 {
      unsafe cintrinsics_store_relaxed_8(mark, 1)
    }
  }
}
