// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// A value under a pthread mutex, for what the engine shares with a driver's thread.
///
/// The thread sanitizer does not see that a thread has waited for a `Synchronization.Mutex`, and
/// reports a race whenever one is contended. It knows the C library's.
///
/// Proof of safety: `mutex` and `value` are made with this object, never move and are freed with
/// it, when nobody can hold it. `value` is reached only while `mutex` is held.
@safe
final class Lock<Value: ~Copyable>: @unchecked Sendable {
  private let mutex: UnsafeMutablePointer<pthread_mutex_t>
  /// Apart from the object: a field of no size would have the address of its header.
  private let value: UnsafeMutablePointer<Value>

  init(_ value: consuming Value) {
    unsafe self.value = .allocate(capacity: 1)
    unsafe self.value.initialize(to: value)
    unsafe mutex = .allocate(capacity: 1)
    unsafe pthread_mutex_init(mutex, nil)
  }

  deinit {
    unsafe pthread_mutex_destroy(mutex)
    unsafe mutex.deallocate()
    unsafe value.deinitialize(count: 1).deallocate()
  }

  /// Runs `body` alone with the value; it must not take the same lock.
  func withLock<Result, Failure: Error>(
    _ body: (inout Value) throws(Failure) -> Result
  ) throws(Failure) -> Result {
    unsafe pthread_mutex_lock(mutex)
    defer { unsafe pthread_mutex_unlock(mutex) }
    let value = unsafe self.value
    return try unsafe body(&value.pointee)
  }
}
