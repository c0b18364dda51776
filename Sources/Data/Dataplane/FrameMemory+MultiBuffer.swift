// SPDX-License-Identifier: Apache-2.0

internal import XDP

/// Iterates over the buffers of a frame.
///
///     var piece = memory.firstPiece(of: frame)
///     repeat { use(piece.address, piece.length) } while memory.advance(&piece)
public struct FrameBufferCursor: BitwiseCopyable, Sendable, Equatable {
  /// The buffer's byte offset in the worker's memory.
  public private(set) var address: UInt32
  public private(set) var length: UInt32
  /// The number of bytes in the following buffers.
  public private(set) var lengthBehind: UInt32
  /// The chunk index, which stays valid even if the whole buffer was skipped.
  fileprivate let chunk: UInt32

  @inline(__always)
  fileprivate init(address: UInt32, of length: UInt32) {
    let head = Frame(address: address, length: length).headLength
    self.address = address
    self.length = head
    lengthBehind = length &- head
    chunk = address / UInt32(UMEM.chunkLength)
  }

  @inline(__always)
  fileprivate mutating func skip(_ count: UInt32) {
    address &+= count
    length &-= count
  }
}

/// Allocates, copies, truncates and frees multi-buffer frames.
///
/// A frame's holder owns its chunks, which are linked in order. No buffer crosses a chunk boundary,
/// and the frame's length bounds every traversal.
extension FrameMemory {
  private static var chunkLength: UInt32 { UInt32(UMEM.chunkLength) }
  private static var headroom: UInt32 { UInt32(UMEM.headroom) }

  // MARK: Traversal

  /// Returns a cursor at the frame's first buffer.
  @inline(__always)
  public func firstBuffer(of frame: Frame) -> FrameBufferCursor {
    FrameBufferCursor(address: frame.address, of: frame.length)
  }

  /// Moves to the next buffer. Returns false after the last.
  @inline(__always)
  public func advance(_ piece: inout FrameBufferCursor) -> Bool {
    guard piece.lengthBehind > 0 else { return false }
    let chunk = successor(of: piece.chunk)
    piece = FrameBufferCursor(
      address: chunk &* FrameMemory.chunkLength &+ FrameMemory.headroom, of: piece.lengthBehind)
    return true
  }

  /// Chains the chunk containing `following` after the chunk containing `address`.
  @inline(__always)
  func link(_ address: UInt32, to following: UInt32) {
    setSuccessor(
      of: address / FrameMemory.chunkLength, to: following / FrameMemory.chunkLength)
  }

  /// Returns a cursor positioned at `offset`, which must lie within the frame.
  func piece(of frame: Frame, at offset: Int) -> FrameBufferCursor {
    var piece = firstBuffer(of: frame)
    var left = UInt32(truncatingIfNeeded: offset)
    while left >= piece.length, piece.lengthBehind > 0 {
      left &-= piece.length
      _ = advance(&piece)
    }
    piece.skip(min(left, piece.length))
    return piece
  }

  // MARK: Allocation

  /// Allocates an uninitialised frame. Returns nil if chunks run out or it needs more than
  /// `Frame.pieceCountMax`.
  ///
  /// `headStart` is the offset in the first chunk, at most `UMEM.headroom`.
  public mutating func allocateFrame(length: Int, headStart: Int = 256) -> Frame? {
    precondition(headStart >= 0 && headStart <= UMEM.headroom, "the head begins in the headroom")
    guard length >= 0, length <= UMEM.frameLengthMax &* Frame.pieceCountMax else { return nil }
    var frame = Frame(
      address: UInt32(truncatingIfNeeded: headStart), length: UInt32(truncatingIfNeeded: length))
    let count = frame.pieceCount
    guard freeCount >= count, let head = take() else { return nil }
    frame.address &+= head
    takeBehind(head, count: count &- 1)
    return frame
  }

  /// Allocates `count` chunks and chains them after `address`. Enough must be free.
  private mutating func takeBehind(_ address: UInt32, count: Int) {
    var last = address
    for _ in 0..<count {
      guard let chunk = take() else { return }
      link(last, to: chunk)
      last = chunk
    }
  }

  /// Appends `count` uninitialised bytes. Returns false, changing nothing, if chunks run out or the
  /// chain would be too long.
  public mutating func extend(_ frame: inout Frame, by count: Int) -> Bool {
    precondition(count >= 0, "a frame grows")
    let limit = UMEM.frameLengthMax &* Frame.pieceCountMax
    guard count <= limit &- Int(frame.length) else { return false }
    let longer = Frame(address: frame.address, length: frame.length &+ UInt32(count))
    let missing = longer.pieceCount &- frame.pieceCount
    guard longer.pieceCount <= Frame.pieceCountMax, freeCount >= missing else { return false }
    var last = firstBuffer(of: frame)
    while advance(&last) {}
    takeBehind(last.address, count: missing)
    frame = longer
    return true
  }

  /// Shortens a frame to `length` bytes and frees the unused chunks.
  public mutating func truncate(_ frame: inout Frame, to length: Int) {
    precondition(length >= 0 && length <= Int(frame.length), "a frame is cut, not made longer")
    let shorter = Frame(address: frame.address, length: UInt32(length))
    if frame.isChained {
      var piece = firstBuffer(of: frame)
      for _ in 1..<shorter.pieceCount { _ = advance(&piece) }
      giveBehind(piece)
    }
    frame = shorter
  }

  /// Frees the buffers after the cursor.
  private mutating func giveBehind(_ piece: FrameBufferCursor) {
    var piece = piece
    while advance(&piece) { give(piece.address) }
  }

  /// Frees a possibly chained frame. Relies on freeing leaving the chain links intact.
  @inline(never)
  mutating func freeChain(_ frame: Frame) {
    let head = firstBuffer(of: frame)
    giveBehind(head)
    give(head.address)
  }

  // MARK: Copies

  /// Copies bytes between two frames that share no chunk. Both ranges must be in bounds.
  public mutating func copyBytes(
    of source: Frame, from offset: Int, count: Int, into target: Frame, at place: Int
  ) {
    precondition(
      offset >= 0 && count >= 0 && count <= Int(source.length) &- offset, "bytes of the frame")
    precondition(place >= 0 && count <= Int(target.length) &- place, "room in the other frame")
    var from = piece(of: source, at: offset)
    var into = piece(of: target, at: place)
    var left = UInt32(truncatingIfNeeded: count)
    while left > 0 {
      let part = min(left, from.length, into.length)
      copyBytes(Int(part), from: from.address, to: into.address)
      left &-= part
      from.skip(part)
      into.skip(part)
      if from.length == 0 { _ = advance(&from) }
      if into.length == 0 { _ = advance(&into) }
    }
  }

  /// Returns a copy with full headroom, or nil if chunks run out.
  public mutating func copy(_ frame: Frame) -> Frame? {
    guard frame.length <= Frame.singleBufferLengthMax else {
      return copy(frame, from: 0, length: Int(frame.length))
    }
    guard let chunk = take() else { return nil }
    let address = chunk &+ UInt32(UMEM.headroom)
    copyBytes(Int(frame.length), from: frame.address, to: address)
    return Frame(address: address, length: frame.length)
  }

  /// Copies a byte range into a new frame with full headroom. Returns nil if chunks run out.
  @inline(never)
  public mutating func copy(_ frame: Frame, from offset: Int, length: Int) -> Frame? {
    guard let copy = allocateFrame(length: length) else { return nil }
    copyBytes(of: frame, from: offset, count: length, into: copy, at: 0)
    return copy
  }
}
