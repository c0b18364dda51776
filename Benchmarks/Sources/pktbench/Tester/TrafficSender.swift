// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import CLaboratory
import ForwardingAPI
import HostNetwork
import Inet
import StatusAPI
import Workloads

/// The sending end of runs between two testers.
struct TrafficSender {
  struct Target: Equatable, Sendable {
    var address: IPv4Address
    /// The next hop's MAC address, or nil to resolve it by ARP.
    var mac: MACAddress?
    /// Nil uses the routing table for a kernel interface, and no gateway otherwise.
    var gateway: IPv4Address?
    /// Whether the remote end is a tester or loopback that responds.
    var answers: Bool = true
  }

  struct RunParameters: Equatable, Sendable {
    /// Frames per second, or nil for no limit.
    var rate: Double?
    /// The run ends at `count` or `seconds`, whichever comes first.
    var count: UInt64?
    var seconds: Double?
    var flows: Int = 1
    /// Whether to send all overdue frames after a stall instead of skipping ahead.
    var catchesUp: Bool = true
  }

  let port: TesterPort
  /// The number of frames in the repeating sequence.
  let frameCount: Int
  private let target: Target
  private let run: ScenarioRun

  /// The timeout in seconds for the peer or port to respond.
  private static let timeout: Double = 10
  /// Seconds without a further frame after which the rest counts as lost.
  private static let stragglerTime: Double = 0.5

  private var tester: TrafficTester { port.tester }

  /// Resolves the next hop and builds the frames.
  init(_ port: TesterPort, to target: Target, load: TesterFrameSequence, in run: ScenarioRun) throws
  {
    guard target.address != port.address else {
      throw ScenarioError(.usage, "--to: \(target.address) is our own; accepted: the other end's")
    }
    port.tester.aim(at: target.mac, target.address)
    let nextHop: IPv4Address =
      try target.gateway ?? Self.gateway(to: target.address, by: port) ?? target.address
    if case .capture = load, target.mac == nil, nextHop != target.address {
      throw ScenarioError(
        .usage,
        "--pcap: the router \(nextHop) would forward the frames to the addresses that they were"
          + " captured with; accepted: a --to on this link, or the router by --to-mac")
    }
    let end: UInt64 = Stopwatch.now + UInt64(Self.timeout * 1e9)
    while try port.read().other.mac == 0 {
      try run.check()
      guard Stopwatch.now < end else {
        throw ScenarioError(
          .unavailable,
          "no ARP reply from \(nextHop); start pktbench sink or reflect on the remote end and pass "
            + "its address with --to, or use --to-mac")
      }
      port.tester.resolve(nextHop)
      port.tester.listen(seconds: 0.2)
    }
    (self.port, self.target, self.run) = (port, target, run)
    frameCount = try load.install(at: port, in: run)
  }

  private static func gateway(to address: IPv4Address, by port: TesterPort) throws -> IPv4Address? {
    guard let interface = port.interface else { return nil }
    var netlink = try NetlinkSocket()
    let route: Route? = try netlink.lookUpRoute(to: address)
    return route?.outInterface == interface ? route?.gateway : nil
  }

  /// Performs one run. An interruption ends it early but still yields results.
  func send(_ order: RunParameters, showsProgress: Bool = false) throws -> RunFrameCounts {
    let paced: UInt64? = order.rate.flatMap { rate in order.seconds.map { UInt64(rate * $0) } }
    // A paced run ends by count. The time limit applies only if the port cannot keep up.
    let limit: Double? = order.seconds.map { paced == nil ? $0 : $0 * 1.05 + 0.05 }
    tester.prepare(
      tester_order(
        run: .random(in: 1..<1 << 24), flows: UInt32(order.flows), rate: order.rate ?? 0,
        count: max(1, min(order.count ?? .max, paced ?? .max)),
        nanoseconds: limit.map { UInt64($0 * 1e9) } ?? .max, backlog: order.catchesUp ? 0 : 256))
    let before: [DropReport]? = try? port.daemon?.call(API.status).drops
    if target.answers { try begin() }
    try transmitLoad(showsProgress: showsProgress)
    var account: RunFrameCounts = try end()
    if let before, let after = try? port.daemon?.call(API.status).drops {
      let drops: [(String, UInt64)] = zip(before, after).filter { $1.frames > $0.frames }
        .map { ($1.reason, $1.frames - $0.frames) }
      account.daemonDrops = drops.isEmpty ? nil : Dictionary(drops) { first, _ in first }
    }
    return account
  }

  private func begin() throws {
    let end: UInt64 = Stopwatch.now + UInt64(Self.timeout * 1e9)
    for turn in 0... {
      let peer: tester_peer = try port.read().peer
      guard peer == TESTER_NOBODY || peer == TESTER_BUSY else { return }
      try run.check()
      guard Stopwatch.now < end else {
        throw ScenarioError(
          .unavailable,
          peer == TESTER_BUSY
            ? "\(target.address) is in another sender's run; it takes one at a time"
            : "no pktbench answers at \(target.address); start sink or reflect there, or give"
              + " --one-way to send to something else")
      }
      if turn % 20 == 0 { tester.sendMessage(TESTER_BEGIN) }
      tester.listen(seconds: 0.005)
    }
  }

  private func transmitLoad(showsProgress: Bool) throws {
    var (shown, sent, stalls): (UInt64, UInt64, Int) = (Stopwatch.now, 0, 0)
    while tester.send(seconds: 0.1), !run.interruption.isRequested {
      let now: UInt64 = Stopwatch.now
      guard now - shown >= 1_000_000_000 else { continue }
      if target.answers { tester.sendMessage(TESTER_BEGIN) }
      let total: UInt64 = try port.read().sent
      let rate: Double = Double(total - sent) * 1e9 / Double(now - shown)
      if showsProgress { run.report("\(total) frames, \(figure(rate)) a second") }
      (shown, sent, stalls) = (now, total, total == sent ? stalls + 1 : 0)
      guard Double(stalls) < Self.timeout else {
        throw ScenarioError(.failed, "the port has accepted no frames for 10 s; check its link")
      }
    }
  }

  /// Waits until all frames have arrived or arrivals stop, then closes the run.
  private func end() throws -> RunFrameCounts {
    var account: RunFrameCounts = account(of: try port.read())
    var changed: UInt64 = Stopwatch.now
    for turn in 0... {
      if target.answers, turn % 4 == 0 { tester.sendMessage(TESTER_END) }
      tester.listen(seconds: 0.005)
      let now: RunFrameCounts = self.account(of: try port.read())
      if now.arrived != account.arrived || now.forth?.received != account.forth?.received {
        changed = Stopwatch.now
      }
      account = now
      let timeout: Double = account.void == nil ? Self.stragglerTime : Self.timeout / 2
      if account.arrived == account.frames || Double(Stopwatch.now - changed) > timeout * 1e9 {
        break
      }
    }
    if target.answers {
      // If these are lost, the receiver times out.
      for _ in 0..<2 { tester.sendMessage(TESTER_CLOSE) }
      tester.listen(seconds: 0.005)
    }
    let times: LatencyHistogram = tester.roundTrips()
    for (name, percentile) in Array(LatencyHistogram.percentiles) + [("max", 100)] {
      guard let time = times.microseconds(at: percentile) else { break }
      account.roundTrip = (account.roundTrip ?? [:]).merging([name: time]) { $1 }
    }
    return account
  }

  private func account(of state: tester_state) -> RunFrameCounts {
    var account = RunFrameCounts(
      peer: "\(target.address)", frames: state.sent, bytes: state.sent_bytes,
      seconds: Double(state.sending_nanoseconds) / 1e9)
    guard target.answers else { return account }
    let told: tester_tally = state.reported
    if state.peer == TESTER_LOOP {
      account.back = .init(sent: state.sent, unsent: state.unsent, state.tally)
    } else if state.report_count == 0 {
      account.void = "\(target.address) did not report its receive counters"
    } else {
      account.forth = .init(sent: state.sent, unsent: state.unsent, told)
      if state.peer == TESTER_REFLECTOR {
        let unsent: UInt64 = told.frames - min(told.frames, told.reflected)
        account.back = .init(sent: told.frames, unsent: unsent, state.tally)
      }
    }
    account.checkSums()
    return account
  }
}
