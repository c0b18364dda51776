// SPDX-License-Identifier: Apache-2.0

internal import CWatch
public import Forwarding
internal import Glibc
public import Tables

/// The metadata of a captured frame.
public struct CapturedFrame: BitwiseCopyable, Sendable {
  /// When the frame was captured, in nanoseconds of CLOCK_MONOTONIC.
  public let time: UInt64
  /// The original length, before truncation to the snap length.
  public let length: Int
  /// The port or endpoint at which the frame was captured.
  public let location: Location
  /// True for egress, false for ingress.
  public let isLeaving: Bool
  /// Why the frame was dropped; nil if it was forwarded.
  public let drop: DropCause?
}

/// A packet capture's filter settings and its rings, one per worker and one for the kernel.
///
/// Proof of safety: the settings and rings are closed once, with this object. Each ring has one
/// writer, and calls to `take` must be serialised. A record is read only before it is skipped, and
/// only for the length that its writer reserved.
public final class CaptureBuffers: Sendable {
  /// The maximum number of ports and endpoints that a capture can select.
  public static var locationCountMax: Int { Int(CWATCH_PLACE_COUNT) }

  /// The address of the `cwatch_terms`, which select the frames to capture.
  let terms: UInt
  /// The addresses of the `cwatch_ring`s: the workers', then the kernel's.
  let rings: [UInt]

  /// Creates a capture of all locations, with rings of `ringLength` bytes (a power of two).
  ///
  /// `program` is classic BPF, with one little-endian `struct sock_filter` per word.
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

  /// Restricts the capture to these locations; nil elements match nothing. Call `storeTerms` to
  /// update the kernel.
  public func choose(_ locations: [Location?]) {
    let places: [UInt32] = locations.map { $0?.bits ?? .max &- 1 }
    unsafe cwatch_terms_place(OpaquePointer(bitPattern: terms), places, places.count)
  }

  /// Writes the capture settings to a BPF map. Returns 0 or a negative `errno`.
  public func storeTerms(in map: CInt) -> CInt {
    unsafe cwatch_terms_store(OpaquePointer(bitPattern: terms), map)
  }

  /// The descriptor of the kernel's ring, or a negative value if there is none.
  public var descriptor: CInt {
    rings.last.map { unsafe cwatch_ring_descriptor(OpaquePointer(bitPattern: $0)) } ?? -1
  }

  /// Frames lost because a worker's ring was full.
  public var lostCount: UInt64 {
    rings.reduce(0) { unsafe $0 + cwatch_ring_lost(OpaquePointer(bitPattern: $1)) }
  }

  /// Drains frames captured before `end` in time order, until `body` returns false.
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
