// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Tables
internal import XDP

/// AF_XDP multi-buffer support: a frame spans consecutive descriptors, all but the last marked as
/// continued.
extension AFXDPQueue {
  // MARK: Receiving

  /// Receives a batch that contains multi-buffer frames. Returns its byte count.
  ///
  /// A frame that does not end within the `ready` descriptors stays on the ring until the next
  /// iteration.
  @inline(never)
  mutating func receiveChains(
    _ ready: UInt32, into batch: inout Batch, memory: inout FrameMemory, losses: DriverDropCounter
  ) -> UInt64 {
    let descriptors = rings.receive.upcoming
    let end = Int(ready)
    batch.count = 0
    var bytes: UInt64 = 0
    var place = skipRest(descriptors, to: end, memory: &memory)
    while place < end {
      guard let next = Self.frameEnd(descriptors, from: place, to: end) else {
        if place == 0 && isEndless(end) {
          giveBack(descriptors, place..<end, memory: &memory)
          skippedOptions = XDPDescriptor.continued
          losses.add(1, .piecesMissing)
          place = end
        }
        break
      }
      if let frame = join(descriptors, place..<next, memory: &memory) {
        batch.append(frame)
        bytes &+= UInt64(frame.length)
      } else if next > place &+ 1 {
        losses.add(1, .piecesMissing)
      }
      place = next
    }
    rings.receive.advance(by: UInt32(truncatingIfNeeded: place))
    return bytes
  }

  /// Returns the index after the last descriptor of the frame at `place`, or nil if it is
  /// incomplete.
  private static func frameEnd(
    _ descriptors: RingEntries<XDPDescriptor>, from place: Int, to end: Int
  ) -> Int? {
    var place = place
    while place < end {
      let isLast = descriptors[place].options & XDPDescriptor.continued == 0
      place &+= 1
      if isLast { return place }
    }
    return nil
  }

  /// Returns whether `count` continued descriptors are too many for a valid frame.
  private func isEndless(_ count: Int) -> Bool {
    count > Frame.pieceCountMax || count == Int(rings.receive.capacity)
  }

  /// Frees the remaining buffers of an oversized frame. Returns the index after them.
  private mutating func skipRest(
    _ descriptors: RingEntries<XDPDescriptor>, to end: Int, memory: inout FrameMemory
  ) -> Int {
    guard skippedOptions != 0 else { return 0 }
    let next = Self.frameEnd(descriptors, from: 0, to: end)
    giveBack(descriptors, 0..<(next ?? end), memory: &memory)
    if next != nil { skippedOptions = 0 }
    return next ?? end
  }

  /// Frees the descriptors' chunks, skipping out-of-bounds descriptors.
  private func giveBack(
    _ descriptors: RingEntries<XDPDescriptor>, _ places: Range<Int>, memory: inout FrameMemory
  ) {
    for place in places {
      let piece = descriptors[place]
      guard memory.contains(address: piece.address, length: piece.length) else { continue }
      memory.give(UInt32(truncatingIfNeeded: piece.address))
    }
  }

  /// Assembles a frame from descriptors. On failure frees their chunks and returns nil.
  private mutating func join(
    _ descriptors: RingEntries<XDPDescriptor>, _ places: Range<Int>, memory: inout FrameMemory
  ) -> Frame? {
    let head = descriptors[places.lowerBound]
    if places.count == 1 {
      guard memory.contains(address: head.address, length: head.length) else { return nil }
      return Frame(address: UInt32(truncatingIfNeeded: head.address), length: head.length)
    }
    guard Self.canChainInPlace(descriptors, places, memory: memory) else {
      let frame = gather(descriptors, places, memory: &memory)
      giveBack(descriptors, places, memory: &memory)
      return frame
    }
    var frame = Frame(address: UInt32(truncatingIfNeeded: head.address), length: head.length)
    var last = frame.address
    for place in places.dropFirst() {
      let piece = descriptors[place]
      let address = UInt32(truncatingIfNeeded: piece.address)
      memory.link(last, to: address)
      last = address
      frame.length &+= piece.length
    }
    return frame
  }

  /// Returns whether the buffers can be chained in place: all but the last end at a chunk boundary,
  /// and all but the first start right after the headroom.
  private static func canChainInPlace(
    _ descriptors: RingEntries<XDPDescriptor>, _ places: Range<Int>, memory: borrowing FrameMemory
  ) -> Bool {
    guard places.count <= Frame.pieceCountMax else { return false }
    for place in places {
      let piece = descriptors[place]
      guard memory.contains(address: piece.address, length: piece.length) else { return false }
      let start = Int(piece.address) & (UMEM.chunkLength &- 1)
      let isLast = place == places.upperBound &- 1
      let isFirst = place == places.lowerBound
      guard isFirst ? start <= UMEM.headroom : start == UMEM.headroom,
        isLast ? piece.length > 0 : start &+ Int(piece.length) == UMEM.chunkLength
      else { return false }
    }
    return true
  }

  /// Copies buffers that cannot be chained in place into a new frame. Returns nil if one is out of
  /// bounds, the frame is too long, or chunks run out.
  private func gather(
    _ descriptors: RingEntries<XDPDescriptor>, _ places: Range<Int>, memory: inout FrameMemory
  ) -> Frame? {
    var length = 0
    for place in places {
      let piece = descriptors[place]
      guard memory.contains(address: piece.address, length: piece.length) else { return nil }
      length &+= Int(piece.length)
    }
    guard let frame = memory.allocateFrame(length: length) else { return nil }
    var offset = 0
    for place in places {
      let piece = descriptors[place]
      let part = Frame(
        address: UInt32(truncatingIfNeeded: piece.address), length: piece.length)
      memory.copyBytes(of: part, from: 0, count: Int(part.length), into: frame, at: offset)
      offset &+= Int(part.length)
    }
    return frame
  }

  // MARK: Sending

  /// Puts all buffers of a frame on the TX ring. Returns false if they do not fit.
  @inline(never)
  mutating func sendLong(_ frame: Frame, memory: inout FrameMemory) -> Bool {
    guard isMultiBuffer || !frame.isChained else {
      return sendInOnePiece(frame, memory: &memory)
    }
    let count = frame.pieceCount
    guard Int(rings.transmit.room(for: UInt32(count))) >= count else { return false }
    let descriptors = rings.transmit.upcoming
    var piece = memory.firstBuffer(of: frame)
    var place = 0
    repeat {
      descriptors[place] = XDPDescriptor(
        address: UInt64(piece.address), length: piece.length, isContinued: piece.lengthBehind > 0)
      memory.setOwner(of: piece.address, slot)
      place &+= 1
    } while memory.advance(&piece)
    rings.transmit.advance(by: UInt32(truncatingIfNeeded: place))
    unpublished &+= place
    inFlight &+= place
    return true
  }

  /// Copies a chained frame into one chunk and sends it, for sockets without multi-buffer support.
  private mutating func sendInOnePiece(
    _ frame: Frame, memory: inout FrameMemory
  ) -> Bool {
    guard frame.length <= UMEM.frameLengthMax, let whole = memory.copy(frame) else { return false }
    guard case nil = transmit(whole, memory: &memory) else {
      memory.give(whole)
      return false
    }
    memory.give(frame)
    return true
  }
}
