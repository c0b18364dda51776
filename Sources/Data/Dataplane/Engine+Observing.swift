// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Watching

extension Engine {
  /// Makes each worker trace the next `count` (1 to 1000) frames that match `filter`.
  ///
  /// Stops any earlier trace and discards its records. If a worker does not respond, tracing is
  /// stopped on all.
  public func startTrace(_ filter: TraceFilter, count: Int) throws(EngineFailure) {
    do throws(EngineFailure) {
      try layout.withLock { layout throws(EngineFailure) in
        layout.trace = (filter, count)
        for host in hosts { try host.command(WorkerCommand(.stopTrace)) }
        takeTrace { _ in }
        for host in hosts { try host.startTrace(filter, count: count) }
      }
    } catch {
      stopTrace()
      throw error
    }
  }

  /// Drains the trace records. Each worker's records are in receive order.
  public func takeTrace(_ body: (TraceRecord) -> Void) {
    for host in hosts { host.channels.trace.take(body) }
  }

  /// Records lost to full trace buffers since the engine was created.
  public var traceLostCount: UInt64 {
    hosts.reduce(history.withLock { $0.traceLostCount }) { $0 + $1.channels.trace.lostCount }
  }

  /// Stops tracing. Buffered records remain readable.
  public func stopTrace() {
    layout.withLock { layout in
      layout.trace = nil
      for host in hosts { try? host.command(WorkerCommand(.stopTrace)) }
    }
  }

  /// Replaces the flow monitoring and capture settings of all workers.
  ///
  /// An unresponsive worker applies them when it resumes.
  public func watch(_ watch: FlowAndCaptureSinks) throws(EngineFailure) {
    var failure: EngineFailure?
    layout.withLock { layout in
      layout.sinks = watch
      for host in hosts {
        do throws(EngineFailure) { try host.watch(watch) } catch { failure = error }
      }
    }
    if let failure { throw failure }
  }
}

extension WorkerHandle {
  func startTrace(_ filter: TraceFilter, count: Int) throws(EngineFailure) {
    channels.trace.order(filter, count: UInt32(clamping: count))
    try command(WorkerCommand(.startTrace))
  }

  func watch(_ sinks: FlowAndCaptureSinks) throws(EngineFailure) {
    channels.captureControl.post(sinks, for: index)
    try command(WorkerCommand(.watch))
    channels.captureControl.releasePreviousTargets()
  }
}
