// SPDX-License-Identifier: Apache-2.0

/// An operation to be measured, with the state it works on.
protocol Workload: ~Copyable {
  /// Resets the state before each `run()`. Not measured.
  mutating func prepare()

  mutating func run()

  /// Whether the last run did what the benchmark's name says.
  var isAsExpected: Bool { get }
}

/// A measured operation and its name, `Module.operation.parameter`.
struct Benchmark {
  let name: String
  let measure: (Meter) throws -> String

  /// Creates a benchmark whose result is divided by `items`, the number of items (such as frames)
  /// that one run processes.
  init<Work: Workload & ~Copyable>(
    _ name: String, items: Int, _ make: @escaping () throws -> Work
  ) {
    self.name = name
    measure = { meter in
      var work = try make()
      return try meter.measure(&work, items: items)
    }
  }
}

enum Parameter {
  /// Batch sizes, in frames.
  static let batches = [1, 16, 64]
  /// Table sizes, in entries.
  static let tables = [16, 1024, 65_536]
}
