// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import Glibc
import HostNetwork
import Inet
import Workloads

/// `pktbench floods`: what multicast, the ARP of others and idle peers cost a host.
enum FloodScenario: Scenario {
  static let description = ScenarioDescription(
    name: "floods", abstract: "The cost of multicast, of others' ARP and of idle peers.",
    method: """
      METHOD
        Daemons with host keys and default settings. The competitor kernel-bridge is a Linux \
      bridge with IGMP snooping over VXLAN, in clear, and takes part only in the first two rows.
        floods.multicast   CPU time of the whole machine for a datagram of 200 bytes to one \
      listener on a second host; each host also has 30 idle containers
        floods.unicast     the same to the listener's address
        floods.idle        the packets that an idle host gets in a minute, in a mesh with --peers \
      further hosts; measured for 15 times --seconds
        floods.idle.cpu    the mean CPU time of a daemon meanwhile
        floods.arp         the packets that a host gets, with its heartbeats, while containers of \
      two other hosts make 100 first contacts
      """,
    entries: nil, peers: NumericOptionSpec(range: 2...127, fallback: [7], unit: "peers"),
    competitors: ["kernel-bridge", "other-build"], defaultCompetitors: ["kernel-bridge"], pairs: 5,
    seconds: 2, needsRoot: true)

  private static let group = IPv4Address(bits: 0xEF01_0101)
  private static let idleContainerCount: Int = 30

  private typealias Container = (netns: LabNamespace, address: IPv4Address)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    let networks: [FloodTestbed.Network] = [.weft] + plan.against.compactMap { .init(rawValue: $0) }
    var results: [BenchmarkResult] = try measureStreams(on: networks, plan, in: run)
    for count in plan.peers {
      results += try measureMesh(of: count, on: networks.filter { $0 != .bridge }, plan, in: run)
    }
    return results
  }

  /// Samples all sides in turns. Each sample has one value for each of the `subjects`.
  private static func compare<Side>(
    _ sides: [(bed: FloodTestbed, parts: Side)], _ subjects: [PairedBenchmark.Parameters],
    _ plan: ScenarioPlan, in run: ScenarioRun, sample: (FloodTestbed, Side) throws -> [Double]
  ) throws -> [BenchmarkResult] {
    let competitors: [String?] = sides.dropFirst().map(\.bed.network.rawValue)
    return try plan.schedule.takeTurns(sides, as: "\(subjects[0].name): round", in: run) {
      try sample($0.bed, $0.parts)
    } results: { samples in
      try subjects.enumerated().flatMap { place, subject in
        try PairedBenchmark.measures(
          of: subject, against: competitors,
          from: samples.map { $0.map { Sample(value: $0[place]) } })
      }
    }
  }

  // MARK: Streams

  private static func measureStreams(
    on networks: [FloodTestbed.Network], _ plan: ScenarioPlan, in run: ScenarioRun
  ) throws -> [BenchmarkResult] {
    var sides: [(bed: FloodTestbed, parts: (Container, Container, Int32))] = []
    defer { for side in sides { end(side.bed, closing: side.parts.2) } }
    for network in networks {
      let bed = try FloodTestbed(network, hostCount: 2, in: run)
      let (sender, listener) = (try bed.addContainer(on: 0), try bed.addContainer(on: 1))
      for number in 0..<2 * idleContainerCount { try bed.addContainer(on: number % 2) }
      let socket: Int32 = try listener.netns.visit { claboratory_join(group.bits) }
      try TCPTestStream.check(Int64(socket), "join")
      sides.append((bed, (sender, listener, socket)))
    }
    // A bridge floods until its querier has had its answers.
    try run.wait(seconds: 3)
    let subjects: [PairedBenchmark.Parameters] = ["floods.multicast", "floods.unicast"].map {
      PairedBenchmark.Parameters(name: $0, unit: .nanosecondsPerFrame)
    }
    return try compare(sides, subjects, plan, in: run) { _, parts in
      try [group, parts.1.address].map {
        try cost(from: parts.0.netns, to: $0, at: parts.1.netns, parts.2, seconds: plan.seconds)
      }
    }
  }

  private static func end(_ bed: FloodTestbed, closing socket: Int32? = nil) {
    if let socket { close(socket) }
    for daemon in bed.daemons { daemon.end() }
  }

  /// Returns the nanoseconds of all cores for each datagram that arrives, at about 10,000 a second.
  private static func cost(
    from sender: LabNamespace, to address: IPv4Address, at listener: LabNamespace, _ socket: Int32,
    seconds: Double
  ) throws -> Double {
    let cores: [Int] = try SystemInfo().cores
    func busySeconds() -> Double {
      cores.reduce(0) { $0 + (ProcessorTimes.now(core: $1)?.busySeconds ?? 0) }
    }
    let (count, before): (UInt32, Double) = (UInt32(max(1000, 10_000 * seconds)), busySeconds())
    let receiver = PinnedTask(in: listener, core: nil) {
      claboratory_count_datagrams(socket, count)
    }
    let outcome: Int32 = try sender.visit {
      claboratory_send_datagrams(address.bits, count, 3_000_000)
    }
    let received: UInt32 = try receiver.wait()
    try TCPTestStream.check(Int64(outcome), "send")
    guard received > 0 else { throw ScenarioError(.failed, "floods: nothing reaches \(address)") }
    // /proc/stat counts in steps of 10 ms.
    return max(0.01, busySeconds() - before) * 1e9 / Double(received)
  }

  // MARK: A mesh

  private static func measureMesh(
    of peerCount: Int, on networks: [FloodTestbed.Network], _ plan: ScenarioPlan,
    in run: ScenarioRun
  ) throws -> [BenchmarkResult] {
    var sides: [(bed: FloodTestbed, parts: [[Container]])] = []
    defer { for side in sides { end(side.bed) } }
    for network in networks {
      let bed = try FloodTestbed(network, hostCount: peerCount + 1, in: run)
      let ends = try [0, 1].map { host in try (0..<10).map { _ in try bed.addContainer(on: host) } }
      try bed.addContainer(on: peerCount)
      sides.append((bed, ends))
    }
    // The probes of new links and the announcements of new containers end first.
    try run.wait(seconds: 15 * plan.seconds)
    let subjects: [PairedBenchmark.Parameters] = [
      .init(name: "floods.idle", peers: peerCount, unit: .packets),
      .init(name: "floods.idle.cpu", peers: peerCount, unit: .percentOfCore),
      .init(name: "floods.arp", peers: peerCount, unit: .packets),
    ]
    return try compare(sides, subjects, plan, in: run) { bed, ends in
      let figures: [Double] = try idleCost(of: bed, seconds: 15 * plan.seconds, in: run)
      return figures + [try firstContacts(from: ends[0], to: ends[1], on: bed, in: run)]
    }
  }

  private static func idleCost(
    of bed: FloodTestbed, seconds: Double, in run: ScenarioRun
  ) throws -> [Double] {
    func totals() throws -> (packets: Double, cpuSeconds: Double) {
      try bed.daemons.indices.reduce((0, 0)) { sum, number in
        let usage = ProcessUsage(process: bed.daemons[number].process.identifier)
        return (sum.0 + (try bed.receivedCount(at: number)), sum.1 + (try usage.cpuSeconds()))
      }
    }
    let before = try totals()
    try run.wait(seconds: seconds)
    let (after, hostSeconds) = (try totals(), seconds * Double(bed.daemons.count))
    return [
      max(1, after.packets - before.packets) * 60 / hostSeconds,
      (after.cpuSeconds - before.cpuSeconds) * 100 / hostSeconds,
    ]
  }

  private static func firstContacts(
    from clients: [Container], to servers: [Container], on bed: FloodTestbed, in run: ScenarioRun
  ) throws -> Double {
    let bystander: Int = bed.daemons.count - 1
    let before: Double = try bed.receivedCount(at: bystander)
    for client in clients {
      for address in servers.map(\.address) {
        _ = try client.netns.visit { claboratory_send_datagrams(address.bits, 1, 0) }
        try run.wait(seconds: 0.002)
      }
    }
    let count: Double = try bed.receivedCount(at: bystander) - before
    for container in clients + servers { try container.netns.run("ip neighbour flush all") }
    // A request that soon follows the same one counts as a repetition.
    try run.wait(seconds: 4)
    return max(1, count)
  }
}
