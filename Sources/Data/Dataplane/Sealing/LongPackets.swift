// SPDX-License-Identifier: Apache-2.0

internal import Sealing

// Packets that are in several chunks are sealed and opened in one piece elsewhere.

extension FrameMemory {
  /// Copies a frame, which may be a chain, to `place` in the scratch memory.
  func gather(_ frame: Frame, into scratch: inout ScratchMemory, at place: Int) {
    var bytes = scratch.mutableBytes(place..<(place &+ Int(frame.length)))
    read(frame, from: 0, into: &bytes)
  }

  /// Writes the first `length` bytes of the scratch memory into a frame that has room at `place`.
  mutating func write(
    _ scratch: borrowing ScratchMemory, length: Int, into frame: Frame, at place: Int = 0
  ) {
    scatter(scratch.bytes(length), into: frame, at: place)
  }
}

extension ScratchMemory {
  /// Seals what lies in `range`; false if there is no key for it.
  mutating func seal(
    _ range: Range<Int>, _ key: UInt16, of keys: FrameKeys, isFragmentable: Bool = false
  ) -> Bool {
    var bytes = mutableBytes(range)
    return keys.seal(&bytes, key: key, isFragmentable: isFragmentable) == .done
  }

  /// Opens a packet of the frame memory; if that is done it is open here as well.
  mutating func open(
    _ packet: Frame, in memory: inout FrameMemory, _ link: LinkKeys, of keys: FrameKeys
  ) -> SealingBatch.Outcome {
    var bytes = mutableBytes(0..<Int(packet.length))
    memory.read(packet, from: 0, into: &bytes)
    let outcome = keys.open(&bytes, key: link.opening, formerKey: link.formerOpening)
    if outcome == .done { memory.scatter(bytes.span, into: packet, at: 0) }
    return outcome
  }
}
