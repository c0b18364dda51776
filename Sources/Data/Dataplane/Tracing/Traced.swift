// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Telemetry

/// The observer that has the worker's `Tracer` record the frames that a trace asks for.
///
/// A datagram of sleeve that opens, and what is for the control plane, get no record; the frames in
/// a datagram are traced as they follow.
enum Traced: PipelineObserver {
  @inline(__always)
  static func observe(
    _ point: PipelinePoint, in worker: inout Worker, _ snapshot: ForwardingSnapshot
  ) {
    worker.trace(point, snapshot: snapshot)
  }

  @inline(__always)
  static func dispose(in worker: inout Worker, _ snapshot: ForwardingSnapshot) {
    worker.disposeTraced(snapshot: snapshot)
  }
}

extension Worker {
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

  /// Frame by frame, so that what the counters show of each is its own.
  @inline(never)
  fileprivate mutating func disposeTraced(snapshot: ForwardingSnapshot) {
    for row in batch.rows { disposeTraced(row, snapshot: snapshot) }
    flush(snapshot: snapshot)
    tracer.end()
  }

  private mutating func disposeTraced(_ index: Int, snapshot: ForwardingSnapshot) {
    guard tracer.isRecording(index) else { return dispose(index, snapshot: snapshot) }
    let before = TraceTally(counters, heldCount: packer.heldCount)
    let isForStations = batch.verdicts[index].isFrame
    dispose(index, snapshot: snapshot)
    let after = TraceTally(counters, heldCount: packer.heldCount)
    if isForStations {
      tracer.noteEnd(index, from: before, to: after)
    } else {
      tracer.noteEnd(ofUnopened: index, from: before, to: after)
    }
  }
}
