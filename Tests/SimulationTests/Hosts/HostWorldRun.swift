// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

/// The seed of a world of whole hosts.
struct HostWorldRun: Sendable, CustomTestStringConvertible {
  let seed: UInt64

  var testDescription: String { "seed \(seed)" }

  /// Ten seeds that are others each time, `WEFT_WORLD_COUNT` of them, or the one in
  /// `WEFT_WORLD_SEED`; with `WEFT_SOAK=1` a hundred.
  static let all = seeds(usually: 10, inSoak: 100)

  /// The same with other counts, and with seeds that have found faults; `WEFT_WORLD_FIRST` is the
  /// first of the others, if it is set.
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
  /// Fails the test if anything was wrong, with all that is needed to see why.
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
