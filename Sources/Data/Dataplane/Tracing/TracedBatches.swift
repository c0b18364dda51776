// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Telemetry

extension Engine {
  /// Has every worker record the next `count` frames that pass `filter`, 1 to 1000.
  ///
  /// One trace at a time: ends an earlier one and throws its records away. Nothing is left armed if
  /// a worker does not answer.
  public func startTrace(_ filter: TraceFilter, count: Int) throws(EngineFailure) {
    do throws(EngineFailure) {
      for host in hosts { try host.command(WorkerCommand(.stopTrace)) }
      takeTrace { _ in }
      for host in hosts {
        host.ends.trace.order(filter, count: UInt32(clamping: count))
        try host.command(WorkerCommand(.startTrace))
      }
    } catch {
      stopTrace()
      throw error
    }
  }

  /// Takes every record there is; those of one worker are in the order it drew the frames.
  public func takeTrace(_ body: (TraceRecord) -> Void) {
    for host in hosts { host.ends.trace.take(body) }
  }

  /// Records that were lost because nobody took those before, since the engine was made.
  public var traceLostCount: UInt64 {
    hosts.reduce(0) { $0 + $1.ends.trace.lostCount }
  }

  /// Ends the trace; its last records can still be taken.
  public func stopTrace() {
    for host in hosts { try? host.command(WorkerCommand(.stopTrace)) }
  }
}

extension Worker {
  /// Carries a batch to its end as `decide` and `dispose` do, and records what happens to the
  /// frames that a trace asks for.
  ///
  /// Apart, so that all a batch pays while no trace is under way is the branch to here. The stages
  /// are the same functions in the same order, so a traced frame goes where it would have gone.
  @inline(never)
  mutating func carryTraced(_ slot: UInt16, snapshot: ForwardingSnapshot) {
    let port = ports.port(of: slot)
    let isFromUnderlay = ports.isUnderlay(slot)
    tracer.begin(batch, port: port, isUnderlay: isFromUnderlay, memory: memory)
    batch.begin(from: Location(port))
    if isFromUnderlay {
      DecapStage.process(&batch, memory: memory, snapshot: snapshot)
      if batch.sealedCount > 0 { decryptAll(snapshot: snapshot) }
    }
    traceOpened(isFromUnderlay: isFromUnderlay, snapshot: snapshot)
    if datagrams.count > 0 { unpackAll(slot, snapshot: snapshot) }
  }

  /// Does what `decideOpened` and `disposeAll` do, for a batch that the tracer has begun.
  ///
  /// A datagram of sleeve that opens, and what is for the control plane, get no record; the frames
  /// in a datagram are traced as they follow.
  @inline(never)
  mutating func traceOpened(isFromUnderlay: Bool, snapshot: ForwardingSnapshot) {
    tracer.noteOpen(batch, memory: memory)
    ParseStage.process(&batch, memory: memory, snapshot: snapshot)
    if snapshot.hasGuards, !isFromUnderlay {
      IsolateStage.admit(&batch, memory: memory, snapshot: snapshot)
    }
    tracer.noteDrops(batch, in: .parse)
    LearnStage.process(&batch, snapshot: snapshot, reader: reader, hints: &hints)
    tracer.noteDrops(batch, in: .learn)
    if snapshot.hasFilter, !isFromUnderlay {
      filterEgress(snapshot: snapshot)
      tracer.noteReplicas(batch, memory: memory)
    }
    tracer.noteStations(batch, snapshot: snapshot)
    LookUpStage.process(&batch, snapshot: snapshot)
    if snapshot.hasGuards { IsolateStage.confine(&batch, memory: memory, snapshot: snapshot) }
    if snapshot.hasFilter { filterIngress(snapshot: snapshot) }
    tracer.noteLookUp(batch)
    if isFromUnderlay { mendArrivals() }
    EncapsulateStage.process(&batch, memory: &memory, snapshot: snapshot)
    if batch.relayCount > 0 {
      RelayStage.process(&batch, memory: &memory, snapshot: snapshot)
    }
    tracer.noteEncapsulate(batch, snapshot: snapshot)
    for index in 0..<batch.count { disposeTraced(index, snapshot: snapshot) }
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
