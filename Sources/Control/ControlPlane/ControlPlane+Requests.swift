// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import HostNetwork
package import Inet
internal import Logging
package import Mesh
package import Reports

// Requests about containers, peers and frames.
extension ControlPlane {
  /// How often an address may be answered for before that counts, but for the last time.
  private static let answerTrialCount = 3

  /// Attaches a container with addresses that are its own by now (`Dispatcher.attach`).
  func attach(
    _ request: AttachRequest.Validated, allocated: [IPv4Prefix]
  ) async throws(ControlPlaneError) -> AttachmentReport {
    for trial in 0... {
      if isStopping { throw .stopping }
      defer { settle() }
      do throws(ControlPlaneError) {
        return try dispatcher.attach(request, allocated: allocated, isRetry: trial > 0)
      } catch {
        switch error {
        case .addressTaken(let claim, _)
        where trial < ControlPlane.answerTrialCount
          && !allocated.contains { $0.address == claim.address }:
          // Whoever answered may be a container that is just being removed, here or elsewhere.
          try? await Task.sleep(for: .milliseconds(250))
          continue
        case .alreadyAttached, .addressTaken:
          surroundings.logger.warning("not attached", metadata: ["problem": "\(error)"])
        default: break
        }
        throw error
      }
    }
    throw .stopping
  }

  /// Takes addresses from a container, and its interface with the last of them; returns what was
  /// taken.
  package func detach(_ request: DetachRequest) throws(ControlPlaneError) -> [AttachmentReport] {
    defer { settle() }
    let taken = try dispatcher.detach(request)
    for report in taken {
      surroundings.logger.info("detached", metadata: ["interface": "\(report.hostInterface)"])
    }
    return taken
  }

  /// Is connected to these peers from now on, as well as to those before or, with `isReplacing`,
  /// instead of them; each is one that `PeerTarget` reads.
  package func connect(_ targets: [String], isReplacing: Bool) throws(ControlPlaneError) {
    if isStopping { throw .stopping }
    try dispatcher.connect(targets, isReplacing: isReplacing)
    settle()
  }

  /// Dials these peers no more; what is connected stays so.
  package func forget(_ targets: [String]) throws(ControlPlaneError) {
    if isStopping { throw .stopping }
    try dispatcher.forget(targets)
    settle()
  }

  /// Everything there is to know at once.
  package func statusReport() -> StatusReport {
    var report = dispatcher.statusReport(startedAt: startedAt)
    report.problems += ports.problems
    return report
  }

  /// Every attachment, by host interface in order of attaching.
  package func attachmentReports() -> [AttachmentReport] { dispatcher.attachmentReports() }

  /// Where every known station is.
  package func macReports() -> [MACReport] { dispatcher.macReports() }

  /// What people see of the mesh; nil if there is none.
  package func meshReport() -> MeshReport? { dispatcher.meshReport() }

  /// How frames of each peer are encrypted with whom encrypted ones are exchanged.
  package func securityReports() -> [PeerName: SecurityReport] {
    dispatcher.peers?.securityReports(at: surroundings.clock()) ?? [:]
  }

  /// Follows the next frames; returns when there are enough of them or the time is over.
  ///
  /// A task that is cancelled gets what there is by then. Whatever the end, no worker records any
  /// more.
  package func trace(_ request: TraceRequest) async throws(ControlPlaneError) -> TraceReport {
    guard !isStopping else { throw .stopping }
    let order: TraceRequest.Validated
    do { order = try request.validated() } catch { throw .request(error) }
    guard !isTracing else { throw .tracing }
    let port: PortIndex?
    do {
      port = try order.port.map { (name) throws(RequestError) in
        try dispatcher.traceNames.port(named: name)
      }
    } catch {
      throw .request(error)
    }
    isTracing = true
    defer { isTracing = false }
    let engine = surroundings.engine
    let clock = ContinuousClock()
    var recording = TraceRecording(
      count: order.count, ticks: engine.ticks, lostBefore: engine.traceLostCount)
    let began = clock.now
    do {
      try engine.startTrace(TraceFilter(port: port, mac: order.mac), count: order.count)
    } catch {
      throw .engine(error)
    }
    surroundings.logger.info(
      "trace", metadata: ["frames": "\(order.count)", "seconds": "\(order.seconds)"])
    let end = began + .seconds(order.seconds)
    while !recording.isComplete, clock.now < end {
      guard (try? await clock.sleep(for: .milliseconds(20))) != nil else { break }
      // Somebody may have stopped the engine while we slept; then it takes no commands.
      guard !isStopping else { throw .stopping }
      takeTrace(into: &recording)
    }
    engine.stopTrace()
    takeTrace(into: &recording)
    return recording.report(
      ticks: engine.ticks, after: clock.now - began, lost: engine.traceLostCount)
  }

  private func takeTrace(into recording: inout TraceRecording) {
    // Names are looked up now: in the end a port may be gone.
    let names = dispatcher.traceNames
    surroundings.engine.takeTrace { recording.add($0, names: names) }
  }
}
