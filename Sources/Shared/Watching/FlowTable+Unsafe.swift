// SPDX-License-Identifier: Apache-2.0

internal import CWatch
internal import Glibc
public import Tables

/// Statistics of recent flows, updated by workers and BPF programs. See `cwatch_flows.h` for the
/// layout.
///
/// Proof of safety: the table is closed once, with this object. All concurrent writes are atomic. A
/// callback's context outlives the call.
public final class FlowTable: Sendable {
  /// The address of the `cwatch_table`.
  let address: UInt

  /// Creates an empty table, shared with BPF programs if `isForKernel`. `seed` prevents hash
  /// flooding.
  public init(isForKernel: Bool, seed: UInt64, at now: UInt64 = FlowTable.now) throws(MemoryError) {
    address = unsafe UInt(bitPattern: cwatch_table_open(isForKernel, seed, now))
    guard address != 0 else { throw MemoryError(call: "creating the flow table", number: errno) }
  }

  deinit { unsafe cwatch_table_close(OpaquePointer(bitPattern: address)) }

  /// The clock of flows and captured frames: nanoseconds of CLOCK_MONOTONIC.
  public static var now: UInt64 { cwatch_time() }

  /// The BPF map's descriptor, or a negative value if there is none.
  public var descriptor: CInt { unsafe cwatch_table_descriptor(OpaquePointer(bitPattern: address)) }

  /// TCP connections, and frames of other protocols, that went unrecorded for lack of space.
  public var lostCount: UInt64 { unsafe cwatch_table_lost(OpaquePointer(bitPattern: address)) }

  /// Returns changed and ended flows, and removes the ended ones.
  ///
  /// Calls must be serialised. `isLast` ends all flows and requires that all writers have stopped.
  public func sweep(at now: UInt64, isLast: Bool = false) -> [Flow] {
    var found: [Flow] = []
    unsafe withUnsafeMutablePointer(to: &found) { context in
      unsafe cwatch_table_sweep(OpaquePointer(bitPattern: address), now, isLast, collect, context)
    }
    return found
  }

  /// All flows currently in the table.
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
