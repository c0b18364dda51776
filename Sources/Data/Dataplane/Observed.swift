// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Telemetry

/// The observer that shows a batch to the worker's `Tracer` and `Watcher`, whichever is at work.
///
/// A datagram of sleeve that opens, and what is for the control plane, get no record; the frames in
/// a datagram are observed as they follow.
enum Observed: PipelineObserver {
  @inline(__always)
  static func observe(
    _ point: PipelinePoint, in worker: inout Worker, _ snapshot: ForwardingSnapshot
  ) {
    if worker.tracer.isArmed { worker.trace(point, snapshot: snapshot) }
    if worker.watcher.isOn { worker.watch(point, snapshot: snapshot) }
  }

  @inline(__always)
  static func dispose(in worker: inout Worker, _ snapshot: ForwardingSnapshot) {
    worker.disposeObserved(snapshot: snapshot)
  }
}

extension Worker {
  /// Brings `isObserved` up to date.
  mutating func noteObservers() { isObserved = tracer.isArmed || watcher.isOn }

  @inline(never)
  fileprivate mutating func trace(_ point: PipelinePoint, snapshot: ForwardingSnapshot) {
    switch point {
    case .received(let slot):
      tracer.begin(
        batch, port: ports.port(of: slot), isUnderlay: ports.isUnderlay(slot), memory: memory)
    case .decapsulated: tracer.noteOpen(batch, memory: memory)
    case .parsed: tracer.noteDrops(batch, in: .parse)
    case .learned: tracer.noteDrops(batch, in: .learn)
    case .filtered: tracer.noteReplicas(batch, memory: memory)
    case .admitted: tracer.noteStations(batch, snapshot: snapshot)
    case .lookedUp: tracer.noteLookUp(batch)
    case .switchedOnVLAN: tracer.noteVLAN(batch)
    case .encapsulated: tracer.noteEncapsulate(batch, snapshot: snapshot)
    }
  }

  @inline(never)
  fileprivate mutating func watch(_ point: PipelinePoint, snapshot: ForwardingSnapshot) {
    switch point {
    case .received(let slot): watcher.begin(batch, at: ports.port(of: slot))
    case .decapsulated: watcher.noteOpen(batch, memory: memory)
    case .filtered: watcher.noteTranslations(batch, memory: memory)
    case .lookedUp, .switchedOnVLAN:
      watcher.noteReceivers(batch, memory: memory, snapshot: snapshot)
    case .encapsulated: watcher.noteVerdicts(batch)
    case .parsed, .learned, .admitted: break
    }
  }

  /// Carries the batch's one GSO packet to its end, in one piece as if nobody watched.
  @inline(never)
  mutating func carryWatched(
    _ packet: Frame, _ offload: Offload, of slot: UInt16, snapshot: ForwardingSnapshot
  ) {
    if watcher.isCapturing { _ = memory.fetchData(of: packet, offload) }
    watcher.begin(batch, at: ports.port(of: slot), segments: offload.segments)
    decide(
      ports.vlanRole(of: slot), isFromUnderlay: ports.isUnderlay(slot), Observed.self,
      snapshot: snapshot)
    watcher.noteVerdicts(batch)
    let before: TraceTally = tally()
    dispose(packet, offload, snapshot: snapshot)
    if watcher.capturedRows != 0 { watcher.noteEnd(0, from: before, to: tally()) }
    watcher.end()
  }

  /// Frames with a record end one by one, so that what the counters show of each is its own.
  @inline(never)
  fileprivate mutating func disposeObserved(snapshot: ForwardingSnapshot) {
    let capturedRows: UInt64 = watcher.isCapturing ? watcher.capturedRows : 0
    if tracer.isArmed || capturedRows != 0 {
      for row in batch.rows {
        disposeObserved(row, isCaptured: capturedRows & (1 << UInt64(row)) != 0, snapshot: snapshot)
      }
      flush(snapshot: snapshot)
      tracer.end()
      noteObservers()
    } else {
      disposeAll(snapshot: snapshot)
    }
    watcher.end()
  }

  private mutating func disposeObserved(
    _ row: Int, isCaptured: Bool, snapshot: ForwardingSnapshot
  ) {
    let isTraced: Bool = tracer.isRecording(row)
    guard isTraced || isCaptured else { return dispose(row, snapshot: snapshot) }
    let before: TraceTally = tally()
    let isForStations: Bool = batch.verdicts[row].isFrame
    dispose(row, snapshot: snapshot)
    let after: TraceTally = tally()
    if isCaptured { watcher.noteEnd(row, from: before, to: after) }
    guard isTraced else { return }
    if isForStations {
      tracer.noteEnd(row, from: before, to: after)
    } else {
      tracer.noteEnd(ofUnopened: row, from: before, to: after)
    }
  }

  /// Mutating, as `entry(of:snapshot:)` is.
  private mutating func tally() -> TraceTally { TraceTally(counters, heldCount: packer.heldCount) }
}
