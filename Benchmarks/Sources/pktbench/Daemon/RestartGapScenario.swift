// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import CLaboratory
import Foundation
import HostAPI
import HostNetwork
import Inet
import Synchronization
import Workloads

/// `pktbench crowd`: traffic interruption while a daemon with hundreds of containers restarts.
enum RestartGapScenario: Scenario {
  static let description = ScenarioDescription(
    name: "crowd", abstract: "Traffic interruption while a weftd with many containers restarts.",
    method: """
      METHOD
        Attaches twice --entries containers with two addresses each, then detaches every second \
      one. The last container sends 20 kB over TCP to another host every 2 ms while its weftd is \
      restarted. The result is the longest gap in reception, up to --seconds after weftd is ready. \
      TCP retransmits after about 0.2, 0.6 and 1.4 s, so results are quantised.

        crowd.stop  SIGTERM, with containers left attached
        crowd.kill  SIGKILL

        The run fails unless the attachments, host interfaces, rules, BPF port maps and store end \
      up with exactly the remaining containers.
      """,
    entries: NumericOptionSpec(range: 1...250, fallback: [250], unit: "containers"),
    entriesMeaning: "Remaining containers", competitors: [], defaultCompetitors: [], pairs: 3,
    seconds: 2, needsRoot: true)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    try plan.entries.flatMap { count in
      let host = try ManyContainersHost(count: count, in: run)
      defer { host.end() }
      let measures: [BenchmarkResult] = try [("stop", SIGTERM), ("kill", SIGKILL)].map {
        name, signal in
        try PairedBenchmark(
          subject: .init(name: "crowd.\(name)", entries: count, unit: .milliseconds),
          schedule: plan.schedule
        ).measure(in: run) { Sample(value: try host.pause(by: signal, seconds: plan.seconds)) }
      }
      try host.checkWhatIsLeft()
      return measures
    }
  }
}

/// A host with many containers, the last of which has a connection to another host's.
private final class ManyContainersHost {
  private let hosts: TwoHostTopology
  private let other: LabDaemon
  private var daemon: LabDaemon
  private let staying: [(netns: LabNamespace, addresses: [IPv4Address])]
  private let rules: Set<Substring>
  /// The host's own addresses, which the leak check ignores.
  private let exposed: Set<IPv4Address>
  /// The sending and receiving sockets.
  private let sockets: (Int32, Int32)
  private let run: ScenarioRun

  init(count: Int, in run: ScenarioRun) throws {
    _ = SystemInfo.raiseOpenFileLimit()
    let hosts = try TwoHostTopology("weftd", mtu: 1450, hasOffloads: true)
    try hosts.addressWires()
    let cores: BenchmarkCores = try BenchmarkCores.available()
    let options: LabDaemon.Options = .init(sections: "[attachments]\non_stop = 'keep'")
    let daemon = try LabDaemon(options, on: 0, of: hosts, cores: [cores.worker], in: run)
    other = try LabDaemon(options, on: 1, of: hosts, cores: [cores.generator], in: run)
    try daemon.awaitPeer()
    let far: LabNamespace = hosts.sides[1].container
    try hosts.sides[1].host.run("ip link delete port0")
    let target: [IPv4Prefix] = try other.api.call(API.attach, AttachRequest(netns: far.path))
      .addresses
    run.report("crowd: attaching \(2 * count) containers")
    let subnets: [AddressArgument] = [
      .defaultSubnet, .subnet(IPv4Prefix(IPv4Address(bits: 0x0A2C_0000), clamping: 16)),
    ]
    let all: [(netns: LabNamespace, addresses: [IPv4Address])] = try (0..<2 * count).map { _ in
      try run.check()
      let netns = try LabNamespace("container")
      let request = AttachRequest(netns: netns.path, addresses: subnets, names: [])
      return (netns, try daemon.api.call(API.attach, request).addresses.map(\.address))
    }
    exposed = Set(
      try daemon.command(["expose"]).split(whereSeparator: \.isWhitespace)
        .compactMap { IPv4Address(String($0)) })
    rules = try Self.tables(of: daemon.host)
    for index in stride(from: 0, to: all.count, by: 2) {
      try run.check()
      _ = try daemon.api.call(API.detach, DetachRequest(netns: all[index].netns.path))
    }
    staying = stride(from: 1, to: all.count, by: 2).map { all[$0] }
    let course: TCPTestStream.Parameters = .init(
      from: .init(netns: all[all.count - 1].netns, address: all[all.count - 1].addresses[0]),
      to: .init(netns: far, address: target[0].address))
    let listener: Int32 = try course.listen()
    defer { close(listener) }
    sockets = (try course.from.netns.visit { try course.connect() }, claboratory_accept(listener))
    (self.hosts, self.daemon, self.run) = (hosts, daemon, run)
  }

  /// Stops the daemon with `signal` and restarts it. Returns the longest traffic gap in
  /// milliseconds.
  func pause(by signal: Int32, seconds: Double) throws -> Double {
    let end = Deadline()
    let stream: PinnedTask<UInt64> = PinnedTask(in: daemon.host, core: nil) { [sockets] in
      var (last, longest): (UInt64, UInt64) = (Stopwatch.now, 0)
      while last < end.moment.load(ordering: .relaxed) {
        let arrived: Int64 = claboratory_trickle(sockets.0, sockets.1)
        let now: UInt64 = Stopwatch.now
        guard arrived >= 0, now - last < 60_000_000_000 else {
          throw ScenarioError(.failed, "crowd: the stream did not resume")
        }
        if arrived > 0 { (last, longest) = (now, max(longest, now - last)) }
      }
      return longest
    }
    // Also stop the stream on failure.
    defer { end.moment.store(0, ordering: .relaxed) }
    try run.wait(seconds: 0.1)
    try daemon.stop(by: signal)
    daemon = try LabDaemon(succeeding: daemon)
    try run.wait(seconds: seconds)
    end.moment.store(Stopwatch.now, ordering: .relaxed)
    return Double(try stream.wait()) / 1e6
  }

  /// nft lists tables in the order of their creation, which a restart changes.
  private static func tables(of host: LabNamespace) throws -> Set<Substring> {
    Set(try host.output(of: ["nft", "list", "ruleset"]).split(separator: "\n}\n"))
  }

  /// Throws unless the daemon, kernel and store list exactly the remaining containers. Stops the
  /// daemon.
  func checkWhatIsLeft() throws {
    _ = try daemon.balancedStatus()
    let wanted: Set<IPv4Address> = Set(staying.flatMap(\.addresses))
    let attached: [AttachmentReport] = try daemon.api.call(API.listAttachments)
    let links: String = try daemon.host.output(of: ["ip", "link"])
    var checks: [(what: String, holds: Bool)] = [
      ("attachments", Set(attached.flatMap(\.addresses).map(\.address)) == wanted),
      ("interfaces", links.ranges(of: "alias weft2").count == staying.count),
      ("rules", try Self.tables(of: daemon.host) == rules),
    ]
    // The map also contains the host port and the underlay.
    if let count = try filteredInterfaceCount() {
      checks.append(("tables in the kernel", count == staying.count + 2))
    }
    try daemon.stop(by: SIGTERM)
    let stored: [Int] = try Database(path: daemon.storePath)
      .numbers("SELECT address FROM held_address")
    let odd: Set<IPv4Address> = wanted.symmetricDifference(
      stored.map { IPv4Address(bits: UInt32(clamping: $0)) }
    ).subtracting(exposed)
    checks.append(("stored addresses, as to \(odd.sorted().prefix(8))", odd.isEmpty))
    let wrong: [String] = checks.filter { !$0.holds }.map(\.what)
    guard wrong.isEmpty else {
      throw ScenarioError(
        .failed,
        "crowd: these are not those of the \(staying.count) containers that stayed: "
          + wrong.joined(separator: ", "))
    }
  }

  /// The entries of the fast path's map `interfaces`; nil without bpftool.
  private func filteredInterfaceCount() throws -> Int? {
    guard (try? ExternalTool.require("bpftool")) != nil else {
      ScenarioRunner.logError("the kernel's tables are NOT checked: install bpftool")
      return nil
    }
    let files: String = try daemon.host.output(
      of: ["sh", "-c", "cat /proc/\(daemon.process.identifier)/fdinfo/* || true"])
    for number in Set(files.matches(of: /map_id:\s+([0-9]+)/).map { String($0.1) })
    where try daemon.host.output(of: ["bpftool", "map", "show", "id", number])
      .contains(" name interfaces ")
    {
      return try daemon.host.output(of: ["bpftool", "map", "dump", "id", number])
        .ranges(of: #""key""#).count
    }
    return 0
  }

  func end() {
    for socket in [sockets.0, sockets.1] { close(socket) }
    for one in [daemon, other] { one.end() }
  }
}

/// A `Stopwatch` deadline shared between threads.
private final class Deadline: Sendable {
  let moment: Atomic<UInt64> = Atomic(.max)
}
