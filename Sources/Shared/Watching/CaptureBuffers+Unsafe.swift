// SPDX-License-Identifier: Apache-2.0

internal import CWatch
public import Forwarding
internal import Glibc
public import Tables

/// A frame that was captured, without its bytes.
public struct CapturedFrame: BitwiseCopyable, Sendable {
  /// In nanoseconds of CLOCK_MONOTONIC.
  public let time: UInt64
  /// Its bytes, also those that were not captured.
  public let length: Int
  /// Where it came in, or left.
  public let location: Location
  /// Which of the two.
  public let isLeaving: Bool
  /// Nil if it went on.
  public let drop: DropCause?
}

/// One capture: which frames it wants, and a ring for each worker and the kernel.
///
/// Proof of safety: terms and rings are closed once, with this object. A ring has one writer, and
/// `take` is for one thread at a time. A record's bytes are read only before it is skipped, and are
/// as many as its writer has made room for.
public final class CaptureBuffers: Sendable {
  /// Instructions of a filter at most.
  public static var programLengthMax: Int { Int(CWATCH_PROGRAM_LENGTH) }
  /// Locations that one capture can be about.
  public static var locationCountMax: Int { Int(CWATCH_PLACE_COUNT) }

  /// That of the `cwatch_terms`.
  let terms: UInt
  /// Those of a `cwatch_ring` for each worker, and then for the kernel.
  let rings: [UInt]

  /// Makes rings of `ringLength` bytes, a power of two, for a capture of all locations.
  ///
  /// `program` has each instruction of classic BPF in one word, as `struct sock_filter` lies in
  /// memory with its first byte lowest.
  public init(
    program: [UInt64], snapLength: Int, workerCount: Int, isForKernel: Bool, ringLength: Int
  ) throws(MemoryError) {
    let instructions: [cwatch_instruction] = program.map {
      cwatch_instruction(
        code: UInt16(truncatingIfNeeded: $0), if_true: UInt8(truncatingIfNeeded: $0 >> 16),
        if_false: UInt8(truncatingIfNeeded: $0 >> 24), constant: UInt32($0 >> 32))
    }
    var made: [UInt] = []
    var number: CInt = ENOMEM
    for index in 0..<(workerCount + (isForKernel ? 1 : 0)) {
      made.append(unsafe UInt(bitPattern: cwatch_ring_open(index == workerCount, ringLength)))
      if made.last == 0 { number = errno }
    }
    rings = made
    terms = unsafe UInt(
      bitPattern: cwatch_terms_open(instructions, instructions.count, UInt32(clamping: snapLength)))
    if terms == 0 || rings.contains(0) {
      throw MemoryError(call: "creating the capture rings", number: number)
    }
  }

  deinit {
    for ring in rings where ring != 0 { unsafe cwatch_ring_close(OpaquePointer(bitPattern: ring)) }
    unsafe cwatch_terms_close(OpaquePointer(bitPattern: terms))
  }

  /// Has it be about what comes in and leaves at these locations, or with nil at none that there
  /// is; the kernel follows with the next `storeTerms`.
  public func choose(_ locations: [Location?]) {
    let places: [UInt32] = locations.map { $0?.bits ?? .max &- 1 }
    unsafe cwatch_terms_place(OpaquePointer(bitPattern: terms), places, places.count)
  }

  /// Writes the terms into the kernel's map of them; returns 0 or a negative `errno`.
  public func storeTerms(in map: CInt) -> CInt {
    unsafe cwatch_terms_store(OpaquePointer(bitPattern: terms), map)
  }

  /// That of the kernel's ring; negative if it has none.
  public var descriptor: CInt {
    rings.last.map { unsafe cwatch_ring_descriptor(OpaquePointer(bitPattern: $0)) } ?? -1
  }

  /// Frames that found a worker's ring full.
  public var lostCount: UInt64 {
    rings.reduce(0) { unsafe $0 + cwatch_ring_lost(OpaquePointer(bitPattern: $1)) }
  }

  /// Takes the frames from before a time, the oldest first, for as long as `body` returns true.
  public func take(before end: UInt64, _ body: (CapturedFrame, [UInt8]) -> Bool) {
    while true {
      var (oldest, time): (UInt, UInt64) = (0, end)
      for ring in rings {
        guard
          let own: UInt64 = unsafe cwatch_ring_peek(OpaquePointer(bitPattern: ring))?.pointee.time,
          own < time
        else { continue }
        (oldest, time) = (ring, own)
      }
      guard oldest != 0, let start = unsafe cwatch_ring_peek(OpaquePointer(bitPattern: oldest))
      else { return }
      let record: cwatch_record = unsafe start.pointee
      let bytes: [UInt8] = unsafe Array(
        UnsafeRawBufferPointer(start: UnsafeRawPointer(start + 1), count: Int(record.captured)))
      unsafe cwatch_ring_skip(OpaquePointer(bitPattern: oldest))
      let frame = CapturedFrame(
        time: record.time, length: Int(record.length), location: Location(bits: record.place),
        isLeaving: record.is_leaving != 0, drop: DropCause(word: record.drop))
      guard body(frame, bytes) else { return }
    }
  }
}
