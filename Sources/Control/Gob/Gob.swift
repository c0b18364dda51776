// SPDX-License-Identifier: Apache-2.0

// Go's self-describing gob encoding, which the mesh protocol uses.
//
// `GobDecoder` parses any gob stream into `GobValue` trees (`GobStructure`, `GobEntry`) within
// `GobLimits`, and throws `GobError`. `GobEncoder` writes values described by a `GobType` and its
// `GobField`s. Internally, `GobInput` reads primitives and `GobDefinition` is a received type
// definition.
