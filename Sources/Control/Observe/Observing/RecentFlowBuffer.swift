// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import Flows
import Forwarding
import FoundationEssentials
import Inet
import Watching

/// A snapshot of a flow with the metadata that applied at that time.
struct FlowRecord: Sendable {
  let flow: Flow
  let kind: FlowMetadata
  /// The policy rule that denied the flow on this host.
  let refusal: String?

  var verdict: FlowReport.Verdict {
    flow.drop.map { $0.reason == .policyRefused || $0.reason == .notGranted ? .refused : .dropped }
      ?? kind.report.verdict
  }

  var state: FlowReport.State {
    switch flow.progress {
    case .unanswered: .unanswered
    case .rejected: .rejected
    case .open: .open
    case .closed: .closed
    case .reset: .reset
    }
  }

  /// A cheap partial report with only the fields that queries filter on.
  var outline: FlowReport {
    var report: FlowReport = kind.report
    (report.verdict, report.state) = (verdict, state)
    if let drop = flow.drop {
      (report.rule, report.dropReason) = (refusal, drop.reason.identifier)
      report.refusedElsewhere = nil
    }
    // The policies may have changed since the flow passed.
    if verdict != .refused, report.refusedElsewhere != true { report.refusingLabels = nil }
    return report
  }

  /// Builds the full report. `offset` converts monotonic time to Unix time.
  func report(offset: UInt64) -> FlowReport {
    var report: FlowReport = outline
    report.id = "\(String(flow.started, radix: 36))-\(String(flow.slot, radix: 36))"
    report.time = Self.text(ofTime: flow.started &+ offset)
    report.seconds = (flow.active - flow.started) / MonitorTimestampClock.second
    report.ended = flow.hasEnded
    report.clientPort =
      flow.hasPorts && flow.client.address.port > 0 ? flow.client.address.port : nil
    report.midstream = flow.isSeenFromStart ? nil : true
    var tally = FlowTotals()
    tally.add(flow)
    tally.fill(&report)
    return report
  }

  static func text(ofTime nanoseconds: UInt64) -> String {
    Date(timeIntervalSince1970: Double(nanoseconds / 1000) / 1e6)
      .formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
  }
}

/// Aggregated counters of several flows.
private struct FlowTotals {
  private(set) var count: UInt64 = 0
  /// The start time of the newest flow in monotonic nanoseconds.
  private(set) var started: UInt64 = 0
  private var sent = FlowReport.TrafficCounts()
  private var received = FlowReport.TrafficCounts()
  private var droppedFrameCount: UInt64 = 0
  private var isByKernel: Bool = false
  private var isByWorker: Bool = false

  mutating func add(_ flow: Flow) {
    count += 1
    started = max(started, flow.started)
    sent.frames &+= flow.client.frames
    sent.bytes &+= flow.client.bytes
    received.frames &+= flow.server.frames
    received.bytes &+= flow.server.bytes
    droppedFrameCount &+= flow.droppedCount
    isByKernel = isByKernel || flow.isByKernel
    isByWorker = isByWorker || flow.isByWorker
  }

  func fill(_ report: inout FlowReport) {
    (report.sent, report.received, report.droppedFrames) = (sent, received, droppedFrameCount)
    report.carriedBy = (isByKernel ? ["kernel"] : []) + (isByWorker ? ["worker"] : [])
  }
}

/// Aggregates connections into one row per client, server, port and outcome.
struct FlowSummary {
  private struct Key: Hashable {
    let client: IPv4Address
    let server: IPv4Address
    /// The client's display name, which tells apart containers that reuse an address.
    let clientName: String?
    let serverName: String?
    let port: UInt16?
    let transport: UInt8
    let service: SocketAddress?
    let verdict: FlowReport.Verdict
    let reason: DropReason?
    let state: FlowReport.State
    let isMidstream: Bool
    let isRefusedElsewhere: Bool
  }

  /// The maximum number of rows.
  static let countMax: Int = 16_384
  /// The maximum rows per client, so that a port scan cannot evict other clients.
  static let quotaMax: Int = 2048

  private var rows: [Key: (latest: FlowRecord, tally: FlowTotals)] = [:]
  /// The number of rows of each client.
  private var rowCounts: [IPv4Address: Int] = [:]
  /// The number of connections that were evicted or over quota.
  private(set) var missedCount: UInt64 = 0

  mutating func add(_ record: FlowRecord) {
    let (flow, ends): (Flow, FlowMetadata) = (record.flow, record.kind)
    let key = Key(
      client: flow.client.address.address, server: flow.server.address.address,
      clientName: ends.report.client.name, serverName: ends.report.server.name,
      port: ends.report.serverPort, transport: flow.transport, service: flow.service,
      verdict: record.verdict, reason: flow.drop?.reason,
      state: record.state == .closed || record.state == .reset ? .open : record.state,
      isMidstream: !flow.isSeenFromStart, isRefusedElsewhere: ends.report.refusedElsewhere == true)
    var tally: FlowTotals = rows[key]?.tally ?? FlowTotals()
    if tally.count == 0 {
      guard rowCounts[key.client, default: 0] < Self.quotaMax else { return missedCount += 1 }
      if rows.count >= Self.countMax { makeRoom() }
      rowCounts[key.client, default: 0] += 1
    }
    tally.add(flow)
    rows[key] = (record, tally)
  }

  /// Evicts an eighth of the rows: failed connections first, then the oldest.
  private mutating func makeRoom() {
    let ranked: [(key: Key, rank: UInt64)] = rows.map { key, line in
      (key, line.tally.started | (key.state == .open ? 1 << 63 : 0))
    }
    for (key, _) in ranked.sorted(by: { $0.rank < $1.rank }).prefix(Self.countMax / 8) {
      missedCount += rows.removeValue(forKey: key)?.tally.count ?? 0
      rowCounts[key.client] = rowCounts[key.client].flatMap { $0 > 1 ? $0 - 1 : nil }
    }
  }

  /// Returns the matching rows, sorted by descending connection count.
  func reports(_ query: FlowQuery, offset: UInt64) -> [FlowReport] {
    let chosen = rows.filter { query.matches($0.value.latest.outline) }.sorted {
      ($0.value.tally.count, $0.value.tally.started) > (
        $1.value.tally.count, $1.value.tally.started
      )
    }
    return chosen.prefix(query.count).map { key, line in
      var report: FlowReport = line.latest.outline
      (report.state, report.connections) = (key.state, line.tally.count)
      report.midstream = key.isMidstream ? true : nil
      report.time = FlowRecord.text(ofTime: line.tally.started &+ offset)
      line.tally.fill(&report)
      return report
    }
  }
}

/// Stores the recent flow records and a running summary.
struct RecentFlowBuffer {
  static let recordCountMax: Int = 32_768
  /// How long, in nanoseconds, replaced flow labels are kept to identify removed containers.
  private static let memory: UInt64 = 3 * MonitorTimestampClock.second

  /// The current enricher first, then older ones with the time of their replacement.
  private var interpreters: [(interpreter: FlowEnricher, end: UInt64)]
  /// The metadata of active flows, by flow table slot.
  private var kinds: [UInt32: FlowMetadata] = [:]
  /// The recent records, with a fair share for each port or peer that clients are behind.
  private var records: FairShareLog<Location?, FlowRecord>
  /// The aggregate of the flows that have ended.
  private var summary = FlowSummary()

  /// `first` is the first record's sequence number.
  init(_ flowLabels: FlowDisplayNames, from first: UInt64) {
    interpreters = [(FlowEnricher(flowLabels), .max)]
    records = FairShareLog(countMax: Self.recordCountMax, from: first)
  }

  /// The sequence number of the next record.
  var next: UInt64 { records.next }

  /// Switches to new flow labels, briefly retaining the previous ones.
  mutating func track(_ flowLabels: FlowDisplayNames, at now: UInt64) {
    interpreters.removeAll { $0.end != .max && $0.end + Self.memory < now }
    guard !flowLabels.isSame(as: interpreters[0].interpreter.flowLabels) else { return }
    interpreters[0].end = now
    interpreters.insert((FlowEnricher(flowLabels), .max), at: 0)
  }

  private mutating func record(of flow: Flow) -> FlowRecord {
    let kind: FlowMetadata = kind(of: flow)
    let refusal: String? = flow.drop.flatMap {
      $0.reason == .notGranted
        ? kind.grantRefusal : interpreters[0].interpreter.flowLabels.rule($0.rule)
    }
    return FlowRecord(flow: flow, kind: kind, refusal: refusal)
  }

  private mutating func kind(of flow: Flow, query: String? = nil) -> FlowMetadata {
    var kind: FlowMetadata = interpreters[0].interpreter.kind(of: flow, query: query)
    if let known = kinds[flow.slot] {
      // A flow keeps its original endpoints even if their addresses are reassigned.
      return kind.hasEnds(of: known) || kind.knownEndCount > known.knownEndCount ? kind : known
    }
    // A container may be gone before its last connection is swept.
    for index in interpreters.indices.dropFirst() where kind.knownEndCount < 2 {
      guard flow.started < interpreters[index].end else { break }
      let earlier: FlowMetadata = interpreters[index].interpreter.kind(of: flow, query: query)
      if earlier.knownEndCount > kind.knownEndCount { kind = earlier }
    }
    return kind
  }

  /// Records a flow reported by a flow table sweep.
  mutating func add(_ flow: Flow) -> FlowRecord {
    let record: FlowRecord = record(of: flow)
    kinds[flow.slot] = flow.hasEnded ? nil : record.kind
    if flow.hasEnded { summary.add(record) }
    records.append(record, of: flow.client.location)
    return record
  }

  /// Records a flow from outside of the data plane, which names no rule. Returns nil for a query
  /// that no policy would refuse, and for a packet that passes one table but not the next.
  mutating func add(logged flow: Flow, query: String?) -> FlowRecord? {
    let found: FlowMetadata? =
      if let query, flow.drop == nil {
        interpreters[0].interpreter.kind(ofForwardedQuery: query, flow)
      } else {
        kind(of: flow, query: query)
      }
    guard let kind: FlowMetadata = found, flow.drop != nil || !kind.isDenied else { return nil }
    let record = FlowRecord(flow: flow, kind: kind, refusal: kind.isDenied ? kind.report.rule : nil)
    summary.add(record)
    records.append(record, of: nil)
    return record
  }

  // MARK: Queries

  /// Returns the matching records from `start` on, the next cursor and the number of evicted
  /// records.
  func records(
    from start: UInt64, _ query: FlowQuery
  ) -> (records: [FlowRecord], next: UInt64, missed: UInt64) {
    records.read(from: start, count: query.count) { query.matches($0.outline) }
  }

  /// Returns the most recently started matching connections, ended or `running`, oldest first.
  mutating func latest(_ query: FlowQuery, running: [Flow]) -> [FlowRecord] {
    let all: [FlowRecord] = records.all.filter(\.flow.hasEnded) + running.map { record(of: $0) }
    let newest = all.indices.sorted { all[$0].flow.started > all[$1].flow.started }
    var found: [FlowRecord] = []
    for index in newest where found.count < query.count && query.matches(all[index].outline) {
      found.append(all[index])
    }
    return found.reversed()
  }

  /// Returns the summary including the `running` flows.
  mutating func summary(running: [Flow]) -> FlowSummary {
    var whole: FlowSummary = summary
    for flow in running { whole.add(record(of: flow)) }
    return whole
  }
}
