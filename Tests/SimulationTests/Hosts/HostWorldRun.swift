// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

/// The seed of a `HostWorld` simulation.
struct HostWorldRun: Sendable, CustomTestStringConvertible {
  let seed: UInt64

  var testDescription: String { "seed \(seed)" }

  static let all = seeds(usually: 3, inSoak: 100)

  /// Returns the runs of `worldSeeds`, with the larger count if `WEFT_SOAK=1`.
  static func seeds(usually: Int, inSoak: Int, known: [UInt64] = []) -> [HostWorldRun] {
    worldSeeds(WorldRun.isSoak ? inSoak : usually, known: known).map(HostWorldRun.init)
  }
}

extension HostWorld {
  /// Reports any failure with the log and a command to reproduce it.
  func expectSound(_ test: String, _ run: HostWorldRun) {
    if WorldRun.hasFigures { print("figure: seed \(run.seed): \(figures)") }
    guard let problem else { return }
    Issue.record(
      """
      seed \(run.seed), \(problem)
      the last lines of the log:
      \(log.text)
      repeat with: \(repeatCommand(test, world: run.seed))
      """)
  }
}
