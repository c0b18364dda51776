// SPDX-License-Identifier: Apache-2.0

// Helpers shared by several test modules.
//
// - `testSeed`, `SeededGenerator`: reproducible random numbers.
// - `FrameBuilder`: valid frames, built independently of the production code.
// - `EthernetWriter`, `IPv4Writer`, `UDPWriter`: modify individual header fields.
// - `becomesTrue`, `PollingDeadline`: waits that are bounded by time.

/// The directory of the test bundle, which also holds the programs of the same build.
public let buildDirectory: String = {
  let bundle = CommandLine.arguments[0]
  return bundle.lastIndex(of: "/").map { String(bundle[..<$0]) } ?? "."
}()

/// The usual eight seeds of a parameterised test.
public let fixedSeeds: [UInt64] = testSeeds()
