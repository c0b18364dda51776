// SPDX-License-Identifier: Apache-2.0

import Waiting
package import APICore
package import Config
import ControlPlane
package import Flows
package import Logging
import Watching

/// Records this host's flows while the configuration, a report-only policy or an API client
/// requires it.
package actor FlowRecorder {
  private struct Recording {
    let table: FlowTable
    /// Monotonic time in nanoseconds.
    let startedAt: UInt64
    var journal: RecentFlowBuffer
    /// The connections that found no room in the logs of secondary interfaces.
    var unloggedCount: UInt64 = 0
    var warning: String?

    var lostCount: UInt64 { table.lostCount + unloggedCount }
  }

  /// How long a CLI request keeps recording on.
  package static let onDemandSeconds: UInt64 = 3600
  private static let sweepPause: Duration = .milliseconds(200)

  private let monitorSettings: MonitorSettingsMerger
  private let clock: MonitorTimestampClock
  /// Returns the hash seed for a new flow table.
  private let seed: @Sendable () -> UInt64
  private let logger: Logger
  private var options: Configuration.Flows
  private var recording: Recording?
  /// Whether recording is starting or stopping.
  private var isChanging: Bool = false { didSet { waiters.recheck() } }
  /// The end of client-requested recording in monotonic nanoseconds; 0 without a request.
  private var askedUntil: UInt64 = 0
  /// The first sequence number of the next recording.
  private var nextNumber: UInt64 = 0
  /// The next record to write to the flow file, and the loss count already written.
  private var written: (next: UInt64, lost: UInt64) = (0, 0)
  private var isWriting: Bool = false { didSet { waiters.recheck() } }
  private let waiters = WaitQueue()
  /// Flows lost by the tables of earlier recordings, and records lost by the flow file.
  private var losses: (tables: UInt64, file: UInt64) = (0, 0)
  private var startFailure: String?
  private var fileFailure: String?
  /// When each report-only rule was last logged, in monotonic nanoseconds, for rate limiting.
  private var logged: [String: UInt64] = [:]

  package init(
    _ options: Configuration.Flows, monitorSettings: MonitorSettingsMerger,
    clock: MonitorTimestampClock,
    logger: Logger,
    seed: @escaping @Sendable () -> UInt64
  ) {
    self.options = options
    self.monitorSettings = monitorSettings
    self.clock = clock
    self.logger = logger
    self.seed = seed
  }

  /// Current errors, for `weft status`.
  package var problems: [Problem] {
    Problem.present([.flowsNotRecorded: startFailure, .flowFileFailed: fileFailure])
  }

  package var counts: FlowCounts {
    var counts = FlowCounts()
    (counts.isRecording, counts.records) = (recording != nil, recording?.journal.next ?? nextNumber)
    counts.lostInTable = losses.tables + (recording?.lostCount ?? 0)
    counts.lostForFile = losses.file
    return counts
  }

  /// Applies a reloaded configuration.
  package func configure(_ options: Configuration.Flows) {
    if options.flowFile != self.options.flowFile { fileFailure = nil }
    if self.options.file == nil, let recording {
      written = (recording.journal.next, recording.lostCount)
    }
    self.options = options
    waiters.recheck()
  }

  /// Periodically sweeps the flow table until cancelled, then ends all flows.
  package func run() async {
    // Separate tasks keep cancellation from cutting short the waits for workers and for the file.
    while !Task.isCancelled {
      await Task { await step() }.value
      try? await Task.sleep(for: recording == nil ? .seconds(1) : Self.sweepPause)
      if !isNeededHere { await awaitNeed() }
    }
    await Task { await end() }.value
  }

  private func step() async {
    if await isWanted() {
      try? await begin()
      await sweep()
    } else {
      startFailure = nil
      await end()
    }
  }

  private var isRequested: Bool {
    options.isEnabled || options.file != nil || clock.now() < askedUntil
  }

  private var isNeededHere: Bool { recording != nil || startFailure != nil || isRequested }

  private func isWanted() async -> Bool {
    let isTrying: Bool = await monitorSettings.control.hasReportOnlyPolicies
    return isTrying || isRequested
  }

  private func awaitNeed() async {
    await withTaskGroup(of: Void.self) { [control = monitorSettings.control] group in
      group.addTask { await control.awaitReportOnlyPolicies() }
      group.addTask { await self.awaitRequest() }
      await group.next()
      group.cancelAll()
    }
  }

  private func awaitRequest() async { _ = await waiters.wait(timeout: nil) { self.isNeededHere } }

  // MARK: Start and stop

  private func awaitChange() async {
    while isChanging, await waiters.wait(timeout: nil, until: { !self.isChanging }) == .done {}
  }

  private func begin() async throws(ServiceError) {
    await awaitChange()
    guard recording == nil, !isChanging else { return }
    isChanging = true
    defer { isChanging = false }
    do {
      let table = try FlowTable(
        isForKernel: monitorSettings.control.watchers.hasKernel, seed: seed())
      let startedAt: UInt64 = clock.now()
      try await monitorSettings.change { $0.flows = table }
      let flowLabels: FlowDisplayNames = await monitorSettings.control.completeFlowLabels()
      recording = Recording(
        table: table, startedAt: startedAt, journal: RecentFlowBuffer(flowLabels, from: nextNumber))
      (written, startFailure) = ((nextNumber, 0), nil)
      logger.info("recording flows")
      await sweep()
    } catch {
      try? await monitorSettings.change { $0.flows = nil }
      startFailure = "flows cannot be recorded: \(error)"
      throw ServiceError(.failed, startFailure ?? "")
    }
  }

  private func end() async {
    await awaitChange()
    guard recording != nil, !isChanging else { return }
    isChanging = true
    defer { isChanging = false }
    try? await monitorSettings.change { $0.flows = nil }
    await sweep(isLast: true)
    // Wait at most 1 s, so that a hung disk cannot block shutdown.
    if await waiters.wait(timeout: .seconds(1), until: { !self.isWriting }) == .timedOut {
      logger.warning("the last flows are not written to the file yet")
    }
    nextNumber = recording?.journal.next ?? nextNumber
    losses.tables += recording?.lostCount ?? 0
    (recording, logged) = (nil, [:])
    logger.info("flow recording stopped")
  }

  private func sweep(isLast: Bool = false) async {
    guard recording != nil else { return }
    // The labels come second, so that they have the names and policies that these flows met.
    let outside = await monitorSettings.control.takeLoggedFlows(at: clock.now())
    let warning: String? = await monitorSettings.control.refusedFlowsWarning
    let flowLabels: FlowDisplayNames = await monitorSettings.control.flowLabels()
    let now: UInt64 = clock.now()
    recording?.journal.track(flowLabels, at: now)
    let found: [Flow] = recording?.table.sweep(at: now, isLast: isLast) ?? []
    for flow in found.sorted(by: { $0.started < $1.started }) {
      if let record = recording?.journal.add(flow) { logIfWouldRefuse(record, at: now) }
    }
    recording?.unloggedCount += outside.lostCount
    recording?.warning = warning
    for (flow, query) in outside.flows {
      guard let record = recording?.journal.add(logged: flow, query: query) else { continue }
      logIfWouldRefuse(record, at: now)
    }
    if !isWriting, options.file != nil {
      isWriting = true
      Task { await write() }
    }
  }

  /// Logs a report-only denial, at most once per 10 s for each of up to 20 rules.
  private func logIfWouldRefuse(_ record: FlowRecord, at now: UInt64) {
    guard record.verdict == .wouldRefuse else { return }
    let flow: FlowReport = record.kind.report
    let rule: String = flow.rule ?? ""
    logged = logged.filter { now < $0.value + 10 * MonitorTimestampClock.second }
    guard logged[rule] == nil, logged.count < 20 else { return }
    logged[rule] = now
    let isQuery: Bool = flow.transport == FlowReport.queryTransport
    let server: String = isQuery ? flow.server.title : "\(flow.server.address)"
    logger.notice(
      "connection would be refused",
      metadata: [
        "rule": "\(rule)", "from": "\(flow.client.address)", "protocol": "\(flow.transport)",
        "to": "\(server)\(flow.serverPort.map { ":\($0)" } ?? "")",
      ])
  }

  /// Writes pending records to the flow file without blocking sweeps.
  private func write() async {
    defer { isWriting = false }
    while let file = options.flowFile, let lost = recording?.lostCount,
      let page = recording?.journal.records(from: written.next, FlowQuery(count: 4096))
    {
      let lostCount: UInt64 = page.missed + (lost - min(lost, written.lost))
      guard !page.records.isEmpty || lostCount > 0 else { return }
      if let problem = await file.append(page.records, lost: lostCount, clock: clock) {
        if problem != fileFailure { logger.error("flows", metadata: ["problem": "\(problem)"]) }
        fileFailure = problem
        return
      }
      (written, fileFailure) = ((page.next, lost), nil)
      losses.file += page.missed
    }
  }

  // MARK: Requests

  /// Keeps recording on for at least `seconds` from now.
  package func sendQuery(
    forSeconds seconds: UInt64
  ) async throws(ServiceError) -> FlowQueryResponse {
    askedUntil = max(askedUntil, clock.now() + seconds * MonitorTimestampClock.second)
    try await begin()
    return emptyPage
  }

  /// Cancels client-requested recording. Recording continues if the configuration or a policy needs
  /// it.
  package func cancelOnDemandRecording() async -> FlowQueryResponse {
    askedUntil = 0
    if await !isWanted() { await end() }
    return emptyPage
  }

  /// A page with the cursor and recording status but no flows.
  package var emptyPage: FlowQueryResponse {
    var page = FlowQueryResponse()
    page.next = recording?.journal.next ?? nextNumber
    page.lost = recording?.lostCount ?? 0
    page.warning = recording?.warning
    page.recordingSeconds = recording.map {
      (clock.now() - $0.startedAt) / MonitorTimestampClock.second
    }
    return page
  }

  /// Returns the latest connections or, with `query.after`, the following records, waiting up to 1
  /// s for one.
  package func page(_ query: FlowQuery) async -> FlowQueryResponse {
    var found: (records: [FlowRecord], next: UInt64?, missed: UInt64) = ([], query.after, 0)
    if query.after == nil, let running = recording?.table.flows {
      found.records = recording?.journal.latest(query, running: running) ?? []
    }
    for _ in 0..<10 {
      guard let start = found.next, let more = recording?.journal.records(from: start, query)
      else { break }
      found = (more.records, more.next, found.missed + more.missed)
      guard query.waits, more.records.isEmpty,
        (try? await Task.sleep(for: .milliseconds(100))) != nil
      else {
        break
      }
    }
    var page: FlowQueryResponse = emptyPage
    let offset: UInt64 = clock.offset
    page.flows = found.records.map { $0.report(offset: offset) }
    (page.next, page.missed) = (found.next ?? page.next, found.missed)
    return page
  }

  /// Returns the aggregated flows since recording began.
  package func summary(_ query: FlowQuery) -> FlowQueryResponse {
    var page: FlowQueryResponse = emptyPage
    guard let running = recording?.table.flows,
      let summary = recording?.journal.summary(running: running)
    else { return page }
    (page.flows, page.missed) = (summary.reports(query, offset: clock.offset), summary.missedCount)
    return page
  }
}

extension Configuration.Flows {
  fileprivate var flowFile: RotatingFlowLogFile? {
    self.file.map {
      RotatingFlowLogFile(
        path: $0, lengthMax: self.fileMebibytes << 20, keptCount: self.keptFileCount)
    }
  }
}
