// SPDX-License-Identifier: Apache-2.0

/// The frames that were on some handoff rings at one moment, as seen from outside the workers.
struct HandoffBarrier {
  private struct Mark {
    let from: Int
    let to: Int
    let produced: UInt32
  }

  private let memory: HandoffMemory?
  private var marks: [Mark] = []

  /// Marks the rings between the first `count` workers that `includes` selects.
  init(_ memory: HandoffMemory?, among count: Int, where includes: (_ from: Int, _ to: Int) -> Bool)
  {
    self.memory = memory
    guard let memory else { return }
    for from in 0..<count {
      for to in 0..<count where from != to && includes(from, to) {
        marks.append(
          Mark(from: from, to: to, produced: memory.cursors(from: from, to: to).produced))
      }
    }
  }

  /// A worker that has yet to take a marked frame, or nil if all were taken.
  var laggingWorker: Int? {
    guard let memory else { return nil }
    return marks.first {
      Int32(bitPattern: memory.cursors(from: $0.from, to: $0.to).consumed &- $0.produced) < 0
    }?.to
  }
}
