// SPDX-License-Identifier: Apache-2.0

/// Stores a large value on the heap, so that copying the enclosing struct costs one retain.
@propertyWrapper
struct CopyOnWrite<Value: Sendable>: Sendable {
  /// Always one element. The array provides value semantics and checked sendability.
  private var storage: [Value]

  init(wrappedValue: Value) { storage = [wrappedValue] }

  var wrappedValue: Value {
    _read { yield storage[0] }
    _modify { yield &storage[0] }
  }
}
