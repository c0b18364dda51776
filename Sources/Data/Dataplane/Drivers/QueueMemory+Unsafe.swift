// SPDX-License-Identifier: Apache-2.0

/// Keeps a worker's half of a driver at one address, for the owner's half to hold.
///
/// Proof of safety: the queue lives as long as this object, which its owner holds until the slot
/// with the handle is empty. The worker has the queue to itself while it serves that slot, and the
/// owner while it does not.
@safe
final class QueueMemory<Queue: WorkerQueue & ~Copyable>: @unchecked Sendable {
  let handle: QueueHandle<Queue>

  init(_ queue: consuming Queue) {
    let pointer = UnsafeMutablePointer<Queue>.allocate(capacity: 1)
    unsafe pointer.initialize(to: queue)
    handle = unsafe QueueHandle(pointer: pointer)
  }

  deinit { unsafe handle.pointer.deinitialize(count: 1).deallocate() }
}

/// Reaches a queue without counting references.
@safe
struct QueueHandle<Queue: WorkerQueue & ~Copyable>: BitwiseCopyable, @unchecked Sendable {
  fileprivate let pointer: UnsafeMutablePointer<Queue>

  var queue: Queue {
    @inline(__always) _read { yield unsafe pointer.pointee }
    @inline(__always) nonmutating _modify { yield unsafe &pointer.pointee }
  }
}
