// SPDX-License-Identifier: Apache-2.0

import Glibc

/// Returns the seed with this number. Seed 1 is `WEFT_SEED`, or 1 if that is unset, and the others
/// count up from it. Every randomised test gets its seeds from here.
public func testSeed(_ number: UInt64 = 1) -> UInt64 { firstSeed &+ number &- 1 }

/// Returns consecutive seeds, for a parameterised test.
public func testSeeds(_ count: Int = 8, from first: UInt64 = 1) -> [UInt64] {
  (0..<UInt64(count)).map { testSeed(first + $0) }
}

/// Returns the seeds of `count` simulated worlds, followed by the `known` regression seeds.
///
/// With `WEFT_WORLD_COUNT`, returns that many consecutive seeds and no others.
public func worldSeeds(_ count: Int, known: [UInt64] = []) -> [UInt64] {
  if let chosen = setting("WEFT_WORLD_COUNT").flatMap({ Int($0) }) {
    return testSeeds(max(1, chosen))
  }
  let others = testSeeds(count + known.count).filter { !known.contains($0) }
  return Array(others.prefix(count)) + known
}

/// Whether `WEFT_WORLD_COUNT` selects a single world, as it does when a failure is repeated.
public let isSingleWorld: Bool = setting("WEFT_WORLD_COUNT") == "1"

/// Returns the command that repeats `test` with this run's seeds, or only one of its `worldSeeds`.
public func repeatCommand(_ test: String, world: UInt64? = nil) -> String {
  let seeds = world.map { "WEFT_SEED=\($0) WEFT_WORLD_COUNT=1" } ?? "WEFT_SEED=\(firstSeed)"
  return command(test, seeds: seeds)
}

/// Returns a number for the name of a file, namespace or address. It ignores the seed, as it must
/// differ between processes that run at the same time.
public func uniqueNumber(in range: ClosedRange<UInt32> = 0...UInt32.max) -> UInt32 {
  UInt32.random(in: range)
}

private func command(_ test: String, seeds: String) -> String {
  let inherited = ["SWIFT_DETERMINISTIC_HASHING", "WEFT_SOAK"].compactMap { name in
    setting(name).map { "\(name)=\($0) " }
  }
  return "\(inherited.joined())\(seeds) .ci/swift test --filter \(test)"
}

/// Printed at its first use, as a trap runs no exit handler, and again at the end of a failed run.
private let firstSeed: UInt64 = {
  let text = setting("WEFT_SEED") ?? "1"
  guard let seed = UInt64(text) else {
    log("WEFT_SEED is '\(text)': set it to a decimal number, or unset it")
    exit(2)
  }
  log("repeat a test of this run with: \(command("NAME", seeds: "WEFT_SEED=\(seed)"))")
  _ = unsafe on_exit({ status, _ in logFailure(status) }, nil)
  return seed
}()

private func logFailure(_ status: Int32) {
  if status != 0 { log("repeat a failed test with: \(repeatCommand("NAME"))") }
}

private func setting(_ name: String) -> String? {
  guard let value = unsafe getenv(name) else { return nil }
  let text = unsafe String(cString: value)
  return text.isEmpty ? nil : text
}

private func log(_ line: String) {
  _ = unsafe write(STDERR_FILENO, line + "\n", line.utf8.count + 1)
}
