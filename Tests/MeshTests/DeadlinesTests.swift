// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@testable import Mesh

@Suite struct DeadlinesTests {
  @Test func theEarliestDeadlineIsThatOfAScan() {
    var random = SeededGenerator(seed: testSeed())
    var (deadlines, model) = (Deadlines<Int>(), [Int: MeshInstant]())
    for _ in 0..<5000 {
      let key = Int.random(in: 0..<6, using: &random)
      let number = UInt64.random(in: 0..<8, using: &random)
      let time = number < 5 ? MeshInstant(nanoseconds: number) : nil
      (deadlines[key], model[key]) = (time, time)
      let now = MeshInstant(nanoseconds: 2)
      #expect(deadlines.earliest == model.values.min(), "WEFT_SEED=\(testSeed())")
      #expect(deadlines.due(at: now) == model.filter { $1 <= now }.keys.sorted())
    }
  }
}
