// SPDX-License-Identifier: Apache-2.0

import Config
import ControlPlane
package import Flows
import Forwarding
package import Logging
import Reports
import Tables
import Watching

/// Has frames captured for one client at a time, who fetches them as pcapng.
///
/// Between two fetches they wait in the rings of workers and kernel.
package actor PacketCapturer {
  fileprivate struct Session {
    let request: CaptureRequest
    var report: CaptureReport
    /// Nil once all has been fetched.
    var buffers: CaptureBuffers?
    var writer: PcapngWriter
    var flowLabels: FlowLabels
    var locations: [Location?]
    /// The writer's interface of each location, by the present legend.
    var interfaces: [Location: UInt32] = [:]
    /// Makes times those since 1970; the same throughout, so that they never go back.
    let offset: UInt64
    /// What the kernel had lost before.
    let lostBefore: UInt64
    var fetchedAt: UInt64
    var isStopped: Bool = false
  }

  /// Bytes of each ring.
  static let ringLength: Int = 32 << 20
  /// Bytes after which an answer takes no further frame.
  private static let answerLength: Int = 4 << 20
  /// Without a fetch for so long a capture gives way to another one, and after the second it ends.
  private static let timeout: (contested: UInt64, alone: UInt64) = (
    3 * ObservingClock.second, 60 * ObservingClock.second
  )

  private let watch: MonitoringControl
  private let clock: ObservingClock
  private let logger: Logger
  private var session: Session?

  /// One without a capture.
  package init(watch: MonitoringControl, clock: ObservingClock, logger: Logger) {
    self.watch = watch
    self.clock = clock
    self.logger = logger
  }

  /// Begins a capture, by a request that has passed `check()`.
  package func begin(_ request: CaptureRequest) async throws(ObservingError) -> CaptureReport {
    let flowLabels: FlowLabels = await watch.control.completeFlowLabels()
    let now: UInt64 = clock.now()
    if let session, !session.report.ended, now < session.fetchedAt + Self.timeout.contested {
      throw .conflict("another capture is under way; stop it, or capture all ports in one")
    }
    let locations: [Location]
    do { locations = try request.locations(by: flowLabels) } catch {
      throw .control(.request(error))
    }
    let snapLength: Int = request.snapLength ?? CaptureRequest.snapLengthMax
    let buffers: CaptureBuffers
    do {
      let watchers = watch.control.watchers
      buffers = try CaptureBuffers(
        program: request.program, snapLength: snapLength, workerCount: watchers.workerCount,
        isForKernel: watchers.hasKernel, ringLength: Self.ringLength)
    } catch {
      throw .failed("\(error)")
    }
    buffers.choose(locations)
    let own: [Location] =
      locations + ((try? flowLabels.locations(ofPort: FaultInjectionRule.host)) ?? [])
    let first: PcapngWriter.Interface = flowLabels.interface(at: own.first ?? Location(bits: 0))
    let report = CaptureReport(id: String(now, radix: 36))
    session = Session(
      request: request, report: report, buffers: buffers,
      writer: PcapngWriter(host: flowLabels.hostName, snapLength: snapLength, first: first),
      flowLabels: flowLabels, locations: locations, offset: clock.offset,
      lostBefore: watch.control.captureLostCount, fetchedAt: now)
    do {
      try await watch.change { $0.capture = buffers }
    } catch {
      await abandon(report.id)
      throw .control(error)
    }
    let places: String = (request.ports + request.peers).joined(separator: ",")
    logger.notice("capturing frames", metadata: ["at": "\(places.isEmpty ? "all ports" : places)"])
    Task { await supervise(report.id) }
    return report
  }

  /// Follows containers and peers to where they are, and ends a capture that nobody fetches.
  private func supervise(_ id: String) async {
    while (try? await Task.sleep(for: .milliseconds(250))) != nil {
      let flowLabels: FlowLabels = await watch.control.flowLabels()
      guard let known = session, known.report.id == id, let buffers = known.buffers else { return }
      guard clock.now() < known.fetchedAt + Self.timeout.alone else { return await abandon(id) }
      guard !known.isStopped else { continue }
      session?.flowLabels = flowLabels
      if !flowLabels.isSame(as: known.flowLabels) { session?.interfaces = [:] }
      let locations: [Location?] = known.request.presentLocations(by: flowLabels)
      guard locations != known.locations else { continue }
      session?.locations = locations
      buffers.choose(locations)
      try? await watch.change { _ in }
    }
  }

  private func abandon(_ id: String) async {
    guard session?.report.id == id else { return }
    await release(session.take()?.buffers)
  }

  /// Has nobody write into buffers any more; a later capture may have taken their place already.
  private func release(_ buffers: CaptureBuffers?) async {
    try? await watch.change { if $0.capture === buffers { $0.capture = nil } }
  }

  /// How far a capture is.
  package func report(of id: String) throws(ObservingError) -> CaptureReport {
    guard let report = session?.report, report.id == id else {
      throw .notFound(
        "there is no such capture: it was not fetched in time, or weftd has restarted")
    }
    return report
  }

  /// Captures no more; what there is can still be fetched.
  package func stop(_ id: String) async throws(ObservingError) -> CaptureReport {
    _ = try report(of: id)
    if session?.isStopped == false {
      await release(session?.buffers)
      _ = try report(of: id)
      session?.isStopped = true
    }
    return try report(of: id)
  }

  /// The next bytes of pcapng, in whole blocks; none if there were none for 0.2 s.
  package func fetch(_ id: String) async throws(ObservingError) -> [UInt8] {
    for _ in 0..<20 {
      guard try !report(of: id).ended else { break }
      session?.fetchedAt = clock.now()
      if session?.hasEnough == true { _ = try await stop(id) }
      guard var own = session.take() else { break }
      drain(&own)
      let bytes: [UInt8] = own.writer.take()
      session = own
      guard bytes.isEmpty else { return bytes }
      guard (try? await Task.sleep(for: .milliseconds(10))) != nil else { break }
    }
    return []
  }

  private func drain(_ own: inout Session) {
    guard let buffers = own.buffers else { return }
    if !own.hasEnough {
      // A worker hands a batch over a moment after its frames' times.
      buffers.take(before: own.isStopped ? .max : clock.now() - 2_000_000) { frame, bytes in
        own.write(frame, bytes)
        return !own.hasEnough && own.writer.bytes.count < Self.answerLength
      }
      let lostCount: UInt64 = buffers.lostCount + (watch.control.captureLostCount &- own.lostBefore)
      // What is lost behind the last frame that was wanted is not missed.
      if !own.hasEnough { own.report.lost = lostCount }
    }
    guard own.isStopped, own.writer.bytes.isEmpty else { return }
    own.writer.end(at: clock.now() &+ own.offset, lost: own.report.lost)
    (own.buffers, own.report.ended) = (nil, true)
  }
}

extension PacketCapturer.Session {
  fileprivate var hasEnough: Bool { report.frames >= UInt64(request.count ?? .max) }

  fileprivate mutating func write(_ frame: CapturedFrame, _ bytes: [UInt8]) {
    let interface: UInt32 =
      interfaces[frame.location] ?? writer.number(of: flowLabels.interface(at: frame.location))
    interfaces[frame.location] = interface
    let comment: String? = frame.drop.map { drop in
      let rule: String = flowLabels.rule(drop.rule).map { " (\($0))" } ?? ""
      return "dropped, \(drop.reason.identifier): \(drop.reason.sentence)\(rule)"
    }
    writer.write(
      bytes, length: frame.length, at: interface, time: frame.time &+ offset,
      isOutbound: frame.isLeaving, comment: comment)
    report.frames += 1
  }
}

extension FlowLabels {
  fileprivate func interface(at location: Location) -> PcapngWriter.Interface {
    let (name, description) = title(of: location)
    return PcapngWriter.Interface(name: name, description: description)
  }
}

extension CaptureRequest {
  /// Those that it names; none if it is about all.
  fileprivate func locations(by flowLabels: FlowLabels) throws(RequestError) -> [Location] {
    var found: [Location] = []
    for port in ports { found += try flowLabels.locations(ofPort: port) }
    for peer in peers { found += try flowLabels.locations(ofPeer: peer) }
    guard found.count <= CaptureBuffers.locationCountMax else {
      throw RequestError(
        "these are \(found.count) ports and peers", field: "ports",
        accepted: "\(CaptureBuffers.locationCountMax) at most, or none for all")
    }
    return found
  }

  /// The same later on, when some may be gone: one nil if all are.
  fileprivate func presentLocations(by flowLabels: FlowLabels) -> [Location?] {
    let found: [Location] =
      ports.flatMap { (try? flowLabels.locations(ofPort: $0)) ?? [] }
      + peers.flatMap { (try? flowLabels.locations(ofPeer: $0)) ?? [] }
    return found.isEmpty && !(ports + peers).isEmpty ? [nil] : found
  }
}
