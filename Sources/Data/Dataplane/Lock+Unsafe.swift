// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// A value protected by a pthread mutex, for state shared with driver threads.
///
/// Replaces `Synchronization.Mutex`, for which the thread sanitizer reports false races under
/// contention.
///
/// Proof of safety: `mutex` and `value` are allocated with this object, never move, and are freed
/// only when no reference remains. `value` is accessed only with `mutex` held.
@safe
final class Lock<Value: ~Copyable>: @unchecked Sendable {
  private let mutex: UnsafeMutablePointer<pthread_mutex_t>
  /// Allocated separately, because a zero-sized field would alias the object header.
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

  /// Returns nil if another thread holds the lock.
  func withLockIfAvailable<Result>(_ body: (inout Value) -> Result) -> Result? {
    guard unsafe pthread_mutex_trylock(mutex) == 0 else { return nil }
    defer { unsafe pthread_mutex_unlock(mutex) }
    let value = unsafe self.value
    return unsafe body(&value.pointee)
  }

  /// The lock is not reentrant.
  func withLock<Result, Failure: Error>(
    _ body: (inout Value) throws(Failure) -> Result
  ) throws(Failure) -> Result {
    unsafe pthread_mutex_lock(mutex)
    defer { unsafe pthread_mutex_unlock(mutex) }
    let value = unsafe self.value
    return try unsafe body(&value.pointee)
  }
}
