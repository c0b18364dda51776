// SPDX-License-Identifier: Apache-2.0

// Helpers shared by several test modules.
//
// - `SeededGenerator`: reproducible random numbers.
// - `FrameBuilder`: valid frames, built independently of the production code.
// - `EthernetWriter`, `IPv4Writer`, `UDPWriter`: modify individual header fields.
//
// Randomised tests take seeds from `fixedSeeds` and include the generator, which prints its seed,
// in failure messages.

/// Seeds for parameterised tests, always the same ones.
public let fixedSeeds: [UInt64] = Array(1...8)
