// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Telemetry

/// A point between two pipeline stages at which a batch can be observed.
enum PipelinePoint: BitwiseCopyable {
  /// The frames were received from a slot or unpacked from its sleeve datagrams.
  case received(slot: UInt16)
  case decapsulated
  case parsed
  /// Source MAC learning is done.
  case learned
  /// Policies and service translation have been applied to locally sent frames.
  case filtered
  /// Just before the destination lookup.
  case admitted
  /// The destination lookup and ingress policies are done.
  case lookedUp
  /// VLAN frames have their forwarding verdicts.
  case switchedOnVLAN
  case encapsulated
}

/// Observes a batch in the pipeline without affecting forwarding.
///
/// The pipeline is specialised for each observer, so an empty observer costs nothing.
protocol PipelineObserver {
  static func observe(_ point: PipelinePoint, in worker: inout Worker, _: ForwardingSnapshot)

  /// Makes the worker execute the batch's verdicts.
  static func dispose(in worker: inout Worker, _: ForwardingSnapshot)
}

/// The observer used while tracing and monitoring are off.
enum NoOpObserver: PipelineObserver {
  @inline(always)
  static func observe(_ point: PipelinePoint, in worker: inout Worker, _: ForwardingSnapshot) {}

  @inline(always)
  static func dispose(in worker: inout Worker, _ snapshot: ForwardingSnapshot) {
    worker.disposeAll(snapshot: snapshot)
  }
}

/// Passes batches to the worker's `Tracer` and `TrafficMonitor`, if enabled.
///
/// Valid sleeve datagrams and control frames are not recorded. The frames inside a datagram are
/// observed after unpacking. The observers do not change a batch, but take it `inout` because the
/// compiler would copy a borrowed one.
enum TraceAndMonitorObserver: PipelineObserver {
  @inline(__always)
  static func observe(
    _ point: PipelinePoint, in worker: inout Worker, _ snapshot: ForwardingSnapshot
  ) {
    if worker.tracer.isArmed { worker.trace(point, snapshot: snapshot) }
    if worker.io.watcher.isOn { worker.watch(point, snapshot: snapshot) }
  }

  @inline(__always)
  static func dispose(in worker: inout Worker, _ snapshot: ForwardingSnapshot) {
    worker.disposeObserved(snapshot: snapshot)
  }
}

extension Worker {
  mutating func recordObservers() { isObserved = tracer.isArmed || io.watcher.isOn }

  @inline(never)
  fileprivate mutating func trace(_ point: PipelinePoint, snapshot: ForwardingSnapshot) {
    switch point {
    case .received(let slot):
      tracer.begin(
        &batch, port: io.ports.port(of: slot), isUnderlay: io.ports.isUnderlay(slot),
        memory: io.memory)
    case .decapsulated: tracer.recordOpen(&batch, memory: io.memory)
    case .parsed: tracer.recordDrops(&batch, in: .parse)
    case .learned: tracer.recordDrops(&batch, in: .learn)
    case .filtered: tracer.recordReplicas(&batch, memory: io.memory)
    case .admitted: tracer.recordStations(&batch, snapshot: snapshot)
    case .lookedUp: tracer.recordLookUp(&batch)
    case .switchedOnVLAN: tracer.recordVLAN(&batch)
    case .encapsulated: tracer.recordEncapsulate(&batch, snapshot: snapshot)
    }
  }

  @inline(never)
  fileprivate mutating func watch(_ point: PipelinePoint, snapshot: ForwardingSnapshot) {
    switch point {
    case .received(let slot):
      if io.watcher.isCapturing, let offload = batch.offload {
        _ = io.memory.fetchData(of: batch.frames[0], offload)
      }
      io.watcher.begin(&batch, at: io.ports.port(of: slot), segments: batch.offload?.segments)
    case .decapsulated: io.watcher.recordOpen(&batch, memory: io.memory)
    case .filtered: io.watcher.recordTranslations(&batch, memory: io.memory)
    case .lookedUp, .switchedOnVLAN:
      io.watcher.recordReceivers(&batch, memory: io.memory, snapshot: snapshot)
    case .encapsulated: io.watcher.recordVerdicts(&batch)
    case .parsed, .learned, .admitted: break
    }
  }

  /// Disposes of recorded frames one at a time, so that counter changes can be attributed to each.
  @inline(never)
  fileprivate mutating func disposeObserved(snapshot: ForwardingSnapshot) {
    let capturedRows: UInt64 = io.watcher.isCapturing ? io.watcher.capturedRows : 0
    if batch.isGSO, capturedRows != 0 {
      let before: TraceCounters = tally()
      disposeGSO(snapshot: snapshot)
      io.watcher.recordEnd(0, from: before, to: tally())
    } else if tracer.isArmed || capturedRows != 0 {
      for row in batch.rows {
        disposeObserved(row, isCaptured: capturedRows & (1 << UInt64(row)) != 0, snapshot: snapshot)
      }
      output.flush(&io, snapshot: snapshot)
      tracer.end()
      recordObservers()
    } else {
      disposeAll(snapshot: snapshot)
    }
    io.watcher.end()
  }

  private mutating func disposeObserved(
    _ row: Int, isCaptured: Bool, snapshot: ForwardingSnapshot
  ) {
    scheduleFlush(for: batch.verdicts[row])
    let isTraced: Bool = tracer.isRecording(row)
    guard isTraced || isCaptured else { return dispose(row, snapshot: snapshot) }
    let before: TraceCounters = tally()
    let isForStations: Bool = batch.verdicts[row].isFrame
    dispose(row, snapshot: snapshot)
    let after: TraceCounters = tally()
    if isCaptured { io.watcher.recordEnd(row, from: before, to: after) }
    guard isTraced else { return }
    if isForStations {
      tracer.recordEnd(row, from: before, to: after)
    } else {
      tracer.recordEnd(ofUnopened: row, from: before, to: after)
    }
  }

  /// An unobserved batch flushes a port even for an oversized frame, and a trace must not change
  /// when that port's rings are replenished.
  private mutating func scheduleFlush(for verdict: Verdict) {
    guard verdict.isForPort else { return }
    let slot: UInt16 = io.ports.slot(for: Location(bits: verdict.bits).port)
    if slot < PortTable.capacity { io.ports.markPending(slot) }
  }

  /// Mutating, because the compiler copies the whole worker for a method that only reads.
  private mutating func tally() -> TraceCounters {
    TraceCounters(io.counters, heldCount: output.heldCount)
  }
}
