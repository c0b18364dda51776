// SPDX-License-Identifier: Apache-2.0

// Go's self-describing gob encoding, which the mesh protocol uses.
//
// `GobDecoder` parses any gob stream into `GobValue` trees (`GobStructure`, `GobMapEntry`) within
// `GobLimits`, and throws `GobError`. `GobEncoder` writes values described by a `GobType` and its
// `GobField`s. Internally, `GobPrimitiveReader` reads primitives and `GobTypeDefinition` is a
// received type definition.
