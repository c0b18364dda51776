// SPDX-License-Identifier: Apache-2.0

package import APICore
import Components
import Config
import ControlPlane
package import Flows
import Forwarding
package import Logging
import Watching

/// Runs one packet capture at a time and serves it as pcapng. Between fetches, frames wait in the
/// worker and kernel rings.
package actor PacketCapturer {
  fileprivate struct Session {
    let request: CaptureRequest
    var report: CaptureReport
    /// The rings that hold captured frames; nil once all frames have been fetched.
    var buffers: CaptureBuffers?
    var writer: PcapngWriter
    var flowLabels: FlowDisplayNames
    /// The ports and peers to capture: empty for all, `[nil]` if the requested ones are gone.
    var locations: [Location?]
    /// Caches the pcapng interface ID of each port or peer until the flow labels change.
    var interfaces: [Location: UInt32] = [:]
    /// Unix minus monotonic time in nanoseconds. Fixed, so that timestamps never go backwards.
    let offset: UInt64
    /// The kernel's loss counter when the capture started.
    let lostBefore: UInt64
    /// The time of the last fetch in monotonic nanoseconds.
    var fetchedAt: UInt64
    var isStopped: Bool = false
    /// The number of bytes that fetches have returned.
    var fetchedLength: UInt64 = 0
    /// The bytes of the last fetch, for a client that has not received them.
    var lastResponse: [UInt8] = []
  }

  /// In bytes.
  static let ringLength: Int = 32 << 20
  /// The soft size limit of one response, in bytes.
  private static let answerLength: Int = 4 << 20
  /// The time without a fetch after which a capture can be replaced (`contested`) or is discarded
  /// (`alone`).
  private static let timeout: (contested: UInt64, alone: UInt64) = (
    3 * MonitorTimestampClock.second, 60 * MonitorTimestampClock.second
  )

  private let monitorSettings: MonitorSettingsMerger
  private let clock: MonitorTimestampClock
  private let logger: Logger
  private var session: Session?

  package init(monitorSettings: MonitorSettingsMerger, clock: MonitorTimestampClock, logger: Logger)
  {
    self.monitorSettings = monitorSettings
    self.clock = clock
    self.logger = logger
  }

  /// Starts a capture. The request must have passed `check()`.
  package func begin(_ request: CaptureRequest) async throws(ServiceError) -> CaptureReport {
    let flowLabels: FlowDisplayNames = await monitorSettings.control.completeFlowLabels()
    let now: UInt64 = clock.now()
    if let session, !session.report.ended, now < session.fetchedAt + Self.timeout.contested {
      throw ServiceError(
        .conflict, "another capture is under way; stop it, or capture all ports in one")
    }
    let locations: [Location]
    do { locations = try request.locations(by: flowLabels) } catch {
      throw error.serviceError
    }
    let snapLength: Int = request.snapLength ?? CaptureRequest.snapLengthMax
    let buffers: CaptureBuffers
    do {
      let watchers = monitorSettings.control.watchers
      buffers = try CaptureBuffers(
        program: request.program, snapLength: snapLength, workerCount: watchers.workerCount,
        isForKernel: watchers.hasKernel, ringLength: Self.ringLength)
    } catch {
      throw ServiceError(.failed, "\(error)")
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
      lostBefore: monitorSettings.control.captureLostCount, fetchedAt: now)
    do {
      try await monitorSettings.change { $0.capture = buffers }
    } catch {
      await abandon(report.id)
      throw error.serviceError
    }
    let places: String = (request.ports + request.peers).joined(separator: ",")
    logger.notice("capturing frames", metadata: ["at": "\(places.isEmpty ? "all ports" : places)"])
    Task { await supervise(report.id) }
    return report
  }

  /// Updates the capture as its containers and peers change ports, and discards it if the client
  /// stops fetching.
  private func supervise(_ id: String) async {
    while (try? await Task.sleep(for: .milliseconds(250))) != nil {
      let flowLabels: FlowDisplayNames = await monitorSettings.control.flowLabels()
      guard let known = session, known.report.id == id, let buffers = known.buffers else { return }
      guard clock.now() < known.fetchedAt + Self.timeout.alone else { return await abandon(id) }
      guard !known.isStopped else { continue }
      session?.flowLabels = flowLabels
      if !flowLabels.isSame(as: known.flowLabels) { session?.interfaces = [:] }
      let locations: [Location?] = known.request.presentLocations(by: flowLabels)
      guard locations != known.locations else { continue }
      session?.locations = locations
      buffers.choose(locations)
      try? await monitorSettings.change { _ in }
    }
  }

  private func abandon(_ id: String) async {
    guard session?.report.id == id else { return }
    await release(session.take()?.buffers)
  }

  /// Detaches the buffers from the data plane, unless a newer capture has replaced them.
  private func release(_ buffers: CaptureBuffers?) async {
    try? await monitorSettings.change { if $0.capture === buffers { $0.capture = nil } }
  }

  package func report(of id: String) throws(ServiceError) -> CaptureReport {
    guard let report = session?.report, report.id == id else {
      throw ServiceError(
        .notFound, "there is no such capture: it was not fetched in time, or weftd has restarted")
    }
    return report
  }

  /// Stops capturing. Buffered frames can still be fetched.
  package func stop(_ id: String) async throws(ServiceError) -> CaptureReport {
    _ = try report(of: id)
    if session?.isStopped == false {
      await release(session?.buffers)
      _ = try report(of: id)
      session?.isStopped = true
    }
    return try report(of: id)
  }

  /// Returns the next complete pcapng blocks, or nothing after waiting 0.2 s. `offset` is the
  /// number of bytes that the client has received.
  package func fetch(_ id: String, at offset: UInt64?) async throws(ServiceError) -> [UInt8] {
    for _ in 0..<20 {
      let hasEnded: Bool = try report(of: id).ended
      session?.fetchedAt = clock.now()
      if session?.hasEnough == true { _ = try await stop(id) }
      if let offset, let session, offset != session.fetchedLength {
        guard offset == session.fetchedLength - UInt64(session.lastResponse.count) else {
          throw ServiceError(
            .conflict, "the capture is at offset \(session.fetchedLength), not \(offset)")
        }
        return session.lastResponse
      }
      guard !hasEnded, var own = session.take() else { break }
      drain(&own)
      let bytes: [UInt8] = own.writer.take()
      own.fetchedLength += UInt64(bytes.count)
      own.lastResponse = offset == nil ? [] : bytes
      session = own
      guard bytes.isEmpty else { return bytes }
      guard (try? await Task.sleep(for: .milliseconds(10))) != nil else { break }
    }
    return []
  }

  private func drain(_ own: inout Session) {
    guard let buffers = own.buffers else { return }
    if !own.hasEnough {
      // Lag by 2 ms, because workers publish a batch shortly after timestamping it.
      buffers.take(before: own.isStopped ? .max : clock.now() - 2_000_000) { frame, bytes in
        own.write(frame, bytes)
        return !own.hasEnough && own.writer.bytes.count < Self.answerLength
      }
      let lostCount: UInt64 =
        buffers.lostCount + (monitorSettings.control.captureLostCount &- own.lostBefore)
      // Ignore losses after the requested frame count is reached.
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

extension FlowDisplayNames {
  fileprivate func interface(at location: Location) -> PcapngWriter.Interface {
    let (name, description) = title(of: location)
    return PcapngWriter.Interface(name: name, description: description)
  }
}

extension CaptureRequest {
  /// Resolves the requested ports and peers. An empty result means capture everywhere.
  fileprivate func locations(
    by flowLabels: FlowDisplayNames
  ) throws(RequestValidationError) -> [Location] {
    var found: [Location] = []
    for port in ports { found += try flowLabels.locations(ofPort: port) }
    for peer in peers { found += try flowLabels.locations(ofPeer: peer) }
    guard found.count <= CaptureBuffers.locationCountMax else {
      throw RequestValidationError(
        "these are \(found.count) ports and peers", field: "ports",
        accepted: "\(CaptureBuffers.locationCountMax) at most, or none for all")
    }
    return found
  }

  /// Resolves the requested ports and peers that still exist. Returns `[nil]`, which matches
  /// nothing, if all are gone.
  fileprivate func presentLocations(by flowLabels: FlowDisplayNames) -> [Location?] {
    let found: [Location] =
      ports.flatMap { (try? flowLabels.locations(ofPort: $0)) ?? [] }
      + peers.flatMap { (try? flowLabels.locations(ofPeer: $0)) ?? [] }
    return found.isEmpty && !(ports + peers).isEmpty ? [nil] : found
  }
}
