// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Telemetry

/// A worker's part in moving a queue. `OpenPort+Moves.swift` has the order of the steps.
extension Worker {
  /// More batches than a driver buffers.
  private static var bufferedBatchesMax: Int { 1 << 16 }

  /// Stops a queue that has no frame in this worker's memory any more.
  @inline(never)
  mutating func release(_ slot: UInt16) {
    var count: Int = 0
    while io.ports.driver(of: slot).holdsFrames, count < Self.bufferedBatchesMax {
      _ = poll(slot, snapshot: reader.refresh())
      _ = flushQueues()
      count &+= 1
    }
    discardHeld(slot)
    io.ports.stop(slot)
  }
}

extension StageResources {
  /// Holds a frame for the port whose queue is about to arrive.
  @inline(never)
  mutating func park(_ frame: Frame) {
    // The other ports must keep enough chunks to receive.
    guard memory.freeCount > memory.chunkCount / 16 else { return drop(frame, .transmitRingFull) }
    if let reason = parked.append(frame) { return drop(frame, reason) }
    counters.add(1, .held)
  }

  /// Sends the held frames in their order, before any later frame.
  @inline(never)
  mutating func stopParking(for port: PortIndex) {
    ports.stopParking(for: port)
    counters.begin()
    counters.add(-parked.count, .held)
    for place in 0..<parked.count { send(parked[place], to: port) }
    counters.end()
    parked.removeFirst(parked.count)
  }
}
