// SPDX-License-Identifier: Apache-2.0

/// Stores a `WorkerQueue` at a stable address on behalf of its `QueueOwner`.
///
/// Proof of safety: the queue lives as long as this object, which the owner retains until the
/// handle's slot is empty. The worker has exclusive access while it polls the slot, and the owner
/// otherwise.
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

/// An unowned pointer to a queue, which avoids reference counting.
@safe
struct QueueHandle<Queue: WorkerQueue & ~Copyable>: BitwiseCopyable, @unchecked Sendable {
  fileprivate let pointer: UnsafeMutablePointer<Queue>

  var queue: Queue {
    @inline(__always) _read { yield unsafe pointer.pointee }
    @inline(__always) nonmutating _modify { yield unsafe &pointer.pointee }
  }
}
