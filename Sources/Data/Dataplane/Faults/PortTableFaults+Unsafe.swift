// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Glibc
internal import Telemetry

/// Per-slot fault injection.
///
/// Proof of safety: `injectors` and `faultSettings` have one element per slot. The engine writes a
/// slot's settings, sends a command and waits; the worker reads them while executing that command.
/// Only the worker accesses injectors. They start as zeroed memory, which is a valid idle injector.
extension PortTable {
  /// Allocates one injector per slot in lazily committed memory.
  static func makeInjectors() -> UnsafeMutablePointer<FaultInjector> {
    let memory = unsafe calloc(PortTable.capacity, MemoryLayout<FaultInjector>.stride)
    guard let memory = unsafe memory else { preconditionFailure("no memory for a port table") }
    return unsafe memory.bindMemory(to: FaultInjector.self, capacity: PortTable.capacity)
  }

  /// Called by the engine to stage settings, which the `setFaults` command then activates.
  public func setFaults(_ settings: FaultInjectionRates, slot: UInt16) {
    precondition(slot < PortTable.capacity, "a slot of the table")
    unsafe (faultSettings + Int(slot)).initialize(to: settings)
  }

  /// Called by the worker to activate the staged settings.
  func applyFaults(_ slot: UInt16) {
    unsafe injectors[Int(slot)].change(to: faultSettings[Int(slot)])
    unsafe queues[Int(slot)].hasFaults = true
  }

  @inline(__always)
  func hasFaults(_ slot: UInt16) -> Bool { unsafe queues[Int(slot)].hasFaults }

  /// Returns the number of frames held by the slot's injector.
  func heldCount(of slot: UInt16) -> Int { unsafe injectors[Int(slot)].heldCount }

  /// Hands a batch to the slot's injector.
  func takeForFaults(_ slot: UInt16, _ batch: inout Batch) {
    unsafe injectors[Int(slot)].take(&batch)
  }

  /// Fills a batch from the slot's injector. Returns false when this iteration has no more output.
  func fillFromFaults(
    _ slot: UInt16, _ batch: inout Batch, memory: inout FrameMemory, counters: CounterBlock
  ) -> Bool {
    unsafe injectors[Int(slot)].fill(&batch, memory: &memory, counters: counters)
  }

  /// Bypasses the slot's injector once it is disabled and empty.
  func retireFaults(_ slot: UInt16) {
    if unsafe injectors[Int(slot)].isDone { unsafe queues[Int(slot)].hasFaults = false }
  }

  /// For a slot that received nothing: returns whether its injector holds frames, and retires an
  /// injector that has finished.
  @inline(never)
  func pollFaults(_ slot: UInt16) -> Bool {
    guard hasFaults(slot) else { return false }
    if heldCount(of: slot) > 0 { return true }
    retireFaults(slot)
    return false
  }

  /// Drops the frames held by the slot's injector and returns their count.
  func discardHeld(_ slot: UInt16, memory: inout FrameMemory, counters: CounterBlock) -> Int {
    guard unsafe queues[Int(slot)].hasFaults else { return 0 }
    let count = unsafe injectors[Int(slot)].heldCount
    unsafe injectors[Int(slot)].discardHeld(memory: &memory, counters: counters)
    return count
  }
}
