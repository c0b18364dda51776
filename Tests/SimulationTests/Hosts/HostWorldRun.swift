// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

/// The seed of a `HostWorld` simulation.
struct HostWorldRun: Sendable, CustomTestStringConvertible {
  let seed: UInt64

  var testDescription: String { "seed \(seed)" }

  /// Three random seeds, or 100 with `WEFT_SOAK=1`. `WEFT_WORLD_COUNT` overrides the count, and
  /// `WEFT_WORLD_SEED` selects one seed.
  static let all = seeds(usually: 3, inSoak: 100)

  /// Returns the `known` regression seeds plus consecutive seeds from `WEFT_WORLD_FIRST` or a
  /// random start.
  static func seeds(usually: Int, inSoak: Int, known: [UInt64] = []) -> [HostWorldRun] {
    let environment = ProcessInfo.processInfo.environment
    if let seed = environment["WEFT_WORLD_SEED"].flatMap({ UInt64($0) }) {
      return [HostWorldRun(seed: seed)]
    }
    let count =
      environment["WEFT_WORLD_COUNT"].flatMap { Int($0) }
      ?? (environment["WEFT_SOAK"] == "1" ? inSoak : usually)
    let first =
      environment["WEFT_WORLD_FIRST"].flatMap { UInt64($0) } ?? UInt64.random(in: 1...1_000_000_000)
    print("worlds of whole hosts: \(count) seeds from \(first) on")
    let fresh = first..<first + UInt64(max(1, count))
    return (known.filter { !fresh.contains($0) } + fresh).map(HostWorldRun.init)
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
      repeat with: WEFT_WORLD_SEED=\(run.seed) swift test --filter \(test)
      """)
  }
}
