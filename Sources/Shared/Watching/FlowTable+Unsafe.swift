// SPDX-License-Identifier: Apache-2.0

internal import CWatch
internal import Glibc
public import Tables

/// The connections that workers and the kernel have seen lately; `cwatch_flows.h` has the layout.
///
/// Proof of safety: the table is closed once, with this object, and all that several threads write
/// in it they write atomically. A visitor's context lives for the call.
public final class FlowTable: Sendable {
  /// That of the `cwatch_table`.
  let address: UInt

  /// Makes an empty one, in which the kernel can count if it `isForKernel`.
  ///
  /// `seed` keeps others from choosing connections that crowd one place.
  public init(isForKernel: Bool, seed: UInt64) throws(MemoryError) {
    address = unsafe UInt(bitPattern: cwatch_table_open(isForKernel, seed))
    guard address != 0 else { throw MemoryError(call: "creating the flow table", number: errno) }
  }

  deinit { unsafe cwatch_table_close(OpaquePointer(bitPattern: address)) }

  /// The clock of flows and captured frames: nanoseconds of CLOCK_MONOTONIC.
  public static var now: UInt64 { cwatch_time() }

  /// That of its map of BPF; negative if it has none.
  public var descriptor: CInt { unsafe cwatch_table_descriptor(OpaquePointer(bitPattern: address)) }

  /// Connections of TCP, and frames of other protocols, that found no room.
  public var lostCount: UInt64 { unsafe cwatch_table_lost(OpaquePointer(bitPattern: address)) }

  /// The flows that have ended, which leave the table, and those of which there is news.
  ///
  /// From one thread at a time. If it `isLast` all flows end; nobody may be counting any more.
  public func sweep(at now: UInt64, isLast: Bool = false) -> [Flow] {
    var found: [Flow] = []
    unsafe withUnsafeMutablePointer(to: &found) { context in
      unsafe cwatch_table_sweep(OpaquePointer(bitPattern: address), now, isLast, collect, context)
    }
    return found
  }

  /// All flows that have not left it.
  public var flows: [Flow] {
    var found: [Flow] = []
    unsafe withUnsafeMutablePointer(to: &found) { context in
      unsafe cwatch_table_list(OpaquePointer(bitPattern: address), collect, context)
    }
    return found
  }
}

private func collect(
  _ context: UnsafeMutableRawPointer?, _ flow: UnsafePointer<cwatch_flow>?, _ slot: UInt32,
  _ hasEnded: Bool
) {
  guard let read: cwatch_flow = unsafe flow?.pointee else { return }
  unsafe context?.assumingMemoryBound(to: [Flow].self).pointee
    .append(Flow(read, slot: slot, hasEnded: hasEnded))
}
