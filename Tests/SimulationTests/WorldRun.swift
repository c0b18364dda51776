// SPDX-License-Identifier: Apache-2.0

import Foundation
import Mesh
import TestSupport
import Testing

/// The parameters that determine a `World` simulation.
struct WorldRun: Sendable, CustomTestStringConvertible {
  let seed: UInt64
  let peerCount: Int

  /// Whether every third host lacks gossip digests, like Weave Net and older Weft versions.
  var isMixed: Bool { seed % 4 >= 2 }

  var testDescription: String { "seed \(seed), \(peerCount) peers" }

  private static let environment = ProcessInfo.processInfo.environment

  static let isSoak = environment["WEFT_SOAK"] == "1"

  /// Returns `count` small runs and those of the `known` regression seeds, or with `WEFT_SOAK=1`
  /// 100 runs, two of them with `peersInSoak`.
  ///
  /// `WEFT_WORLD_PEERS` sets the size. The cost is roughly cubic: one test with 50 peers can take
  /// minutes.
  static func runs(_ count: Int, peersInSoak: Int = 50, known: [UInt64] = []) -> [WorldRun] {
    let size = environment["WEFT_WORLD_PEERS"].flatMap { Int($0) }.map { max(8, $0) }
    return worldSeeds(isSoak ? 100 : count, known: known).enumerated().map { index, seed in
      WorldRun(seed: seed, peerCount: size ?? (isSoak && index < 2 ? peersInSoak : 10))
    }
  }

  static let hasFigures = isSoak || isSingleWorld

  /// Returns the command that reproduces this run.
  func command(_ test: String) -> String {
    "WEFT_WORLD_PEERS=\(peerCount) " + repeatCommand("SimulationTests.\(test)", world: seed)
  }
}

extension World {
  /// Fails the test with the recent events and a command to reproduce it.
  func fail(_ problem: String, in test: String) {
    Issue.record(
      """
      \(test), \(run.testDescription), after \(elapsed.description) s: \(problem)
      the last events:
      \(journal.lastEvents)
      repeat with: \(run.command(test))
      """)
  }

  /// Reports any recorded failure. Returns true if there is none.
  func isSound(in test: String) -> Bool {
    guard let problem else { return true }
    fail(problem, in: test)
    return false
  }

  /// Seconds since the simulation started.
  var elapsed: Double { Double(now.nanoseconds) / 1e9 - 1 }
}
