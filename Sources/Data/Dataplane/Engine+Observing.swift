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
      for host in hosts { try host.command(WorkerCommand(.stopTrace)) }
      takeTrace { _ in }
      for host in hosts {
        host.channels.trace.order(filter, count: UInt32(clamping: count))
        try host.command(WorkerCommand(.startTrace))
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
    hosts.reduce(0) { $0 + $1.channels.trace.lostCount }
  }

  /// Stops tracing. Buffered records remain readable.
  public func stopTrace() {
    for host in hosts { try? host.command(WorkerCommand(.stopTrace)) }
  }

  /// Replaces the flow monitoring and capture settings of all workers.
  ///
  /// An unresponsive worker applies them when it resumes.
  public func watch(_ watch: FlowAndCaptureSinks) throws(EngineFailure) {
    var failure: EngineFailure?
    for (index, host) in hosts.enumerated() {
      host.channels.captureControl.post(watch, for: index)
      do throws(EngineFailure) {
        try host.command(WorkerCommand(.watch))
        host.channels.captureControl.releasePreviousTargets()
      } catch {
        failure = error
      }
    }
    if let failure { throw failure }
  }
}
