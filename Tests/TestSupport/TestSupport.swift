// SPDX-License-Identifier: Apache-2.0

// Helpers shared by several test modules.
//
// - `testSeed`, `SeededGenerator`: reproducible random numbers.
// - `FrameBuilder`: valid frames, built independently of the production code.
// - `EthernetWriter`, `IPv4Writer`, `UDPWriter`: modify individual header fields.

/// The usual eight seeds of a parameterised test.
public let fixedSeeds: [UInt64] = testSeeds()
