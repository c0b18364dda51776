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

extension Dictionary {
  /// Passes a value to `body` in place. The subscript would move a large value out and back in.
  @discardableResult
  mutating func update<Result>(_ key: Key, _ body: (inout Value) -> Result) -> Result? {
    guard let index: Index = index(forKey: key) else { return nil }
    return body(&values[index])
  }
}
