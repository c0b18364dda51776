// SPDX-License-Identifier: Apache-2.0

package import Components
internal import Forwarding
internal import Logging
package import StatusAPI

extension ControlPlane {
  /// Traces frames until the requested count or the timeout is reached.
  ///
  /// Cancellation returns the frames so far. Workers always stop recording before this returns.
  package func trace(_ request: TraceRequest) async throws(ControlPlaneError) -> TraceReport {
    guard !isStopping else { throw .stopping }
    let order: TraceRequest.Validated
    do { order = try request.validated() } catch { throw .request(error) }
    guard !isTracing else { throw .tracing }
    let port: PortIndex?
    do {
      port = try order.port.map { (name) throws(RequestValidationError) in
        try dispatcher.traceNames.port(named: name)
      }
    } catch {
      throw .request(error)
    }
    isTracing = true
    defer { isTracing = false }
    let engine = dependencies.engine
    let clock = ContinuousClock()
    var recording = TraceRecording(
      count: order.count, ticks: engine.ticks, lostBefore: engine.traceLostCount)
    let began = clock.now
    do {
      try engine.startTrace(TraceFilter(port: port, mac: order.mac), count: order.count)
    } catch {
      throw .engine(error)
    }
    dependencies.logger.info(
      "trace", metadata: ["frames": "\(order.count)", "seconds": "\(order.seconds)"])
    let end = began + .seconds(order.seconds)
    while !recording.isComplete, clock.now < end, !Task.isCancelled {
      // Workers fill their rings without a system call, so no event announces a record.
      await wait(.milliseconds(20))
      // The engine may have been stopped during the sleep and would not accept commands.
      guard !isStopping else { throw .stopping }
      takeTrace(into: &recording)
    }
    engine.stopTrace()
    takeTrace(into: &recording)
    return recording.report(
      ticks: engine.ticks, after: clock.now - began, lost: engine.traceLostCount)
  }

  private func takeTrace(into recording: inout TraceRecording) {
    // Resolve names now, as a port may be gone by the end of the trace.
    let names = dispatcher.traceNames
    dependencies.engine.takeTrace { recording.add($0, names: names) }
  }
}
