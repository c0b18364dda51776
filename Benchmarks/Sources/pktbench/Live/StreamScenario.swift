// SPDX-License-Identifier: Apache-2.0

import Dataplane
import Forwarding
import Foundation
import Workloads

/// `pktbench stream`: TCP throughput through the bare data plane or, with offloads, complete
/// daemons.
enum StreamScenario: Scenario {
  static let description = ScenarioDescription(
    name: "stream",
    abstract: "TCP throughput between containers, their host and external machines.",
    method: """
      WITH --offloads off

      Each side gets four network namespaces: two hosts, joined by a veth with an MTU of 1500, and \
      a container on each. Checksums, segmentation and reassembly (TX, TSO, GSO, GRO) are switched \
      off at the containers' ends, at both ends of the wire, and at the kernel's VXLAN devices. \
      The containers' MTU is --size minus the 14-byte Ethernet header.

      One stream is sent from the first core and received on the second, for both sides alike. \
      Weft's data plane runs one adaptive worker on each host, on the core that its container \
      uses, as if each host had one core. The competitor is a bridge with a VXLAN device on both \
      hosts, which runs on whichever core the stack uses.

      The result is goodput after a warm-up. Every byte is verified. PER CPU SECOND is bytes per \
      second of machine-wide CPU time, sender and receiver included. Retransmissions and drops are \
      shown in the progress output. The workers' frame accounting must balance.

      WITH --offloads on

      This is the production setup. It runs the weftd and weft next to pktbench (or at --weftd). \
      Each host gets half of this machine's cores, on which its daemon starts workers as it does \
      by default. Containers are attached by weft, and all offloads keep their defaults. TCP is \
      cubic. A single stream is sent and received on the first core of each host; for several the \
      kernel chooses. The result is the sum of all streams. --path selects the path:

        overlay        between containers of two hosts; also --hosts 2
        local          between containers of one host; also --hosts 1
        outward        from a container to a machine outside, masqueraded
        inward         from that machine to a published port
        host           from the host to its own container

      The machine outside is on a link of its own, not on the underlay. Each path is compared with \
      the competitors that support it, and with the kernel if none is named:

        kernel-vxlan   bridges and VXLAN devices, never encrypted; overlay
        kernel-bridge  a bridge, and NAT by nftables; all other paths
        wireguard-go   \(WireGuardGo.variable), or from PATH; overlay, with Weft encrypted
        kernel-wireguard  likewise, if the kernel has it
        engine         the same weftd with datapath = "engine"
        other-build    the weftd at \(DaemonStreamBenchmark.otherBuild), configured identically

      A veth passes 64 KiB GSO packets unsegmented. With --wire the link between two machines does \
      not, for both sides: GSO, TSO and the segmentation of UDP and tunnels are off, and GRO is \
      on. LONGEST PACKET is then the longest frame that a packet socket sees at the receiving \
      host's underlay, for each side, in a preliminary stream; above 1514 bytes GRO has coalesced \
      the tunnel's packets.

      With --round-trip one TCP connection carries a request of 64 bytes and its response at a \
      time. The result is the median in microseconds, and the ratio is competitor over Weft, so \
      higher is better. --datapath xdp-underlay is "automatic" with underlay.mode = "xdp".

      With --ipv6 outside the hosts have only IPv6 addresses, and both sides send UDP checksums; \
      with inside, the streams use the containers' IPv6 addresses.

      Offloads are enabled automatically if another option or a competitor needs them. The \
      progress output shows each weftd's frame accounting, which must balance.
      """,
    sizes: NumericOptionSpec(range: 590...1464, fallback: [1464], unit: "bytes"), entries: nil,
    competitorsOfEncrypted: [], hasStreams: true,
    competitors: StreamCompetitor.allCases.map(\.rawValue), defaultCompetitors: ["kernel-vxlan"],
    pairs: 7,
    seconds: 2, needsRoot: true)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    if let setting = plan.streams {
      return try DaemonStreamBenchmark.measures(plan, setting, in: run)
    }
    return try StreamComparison(plan, in: run).measures()
  }
}

/// Compares TCP throughput over Weft's data plane and kernel VXLAN.
private struct StreamComparison {
  let plan: ScenarioPlan
  let run: ScenarioRun
  private let cores: BenchmarkCores

  init(_ plan: ScenarioPlan, in run: ScenarioRun) throws {
    self.plan = plan
    self.run = run
    cores = try BenchmarkCores.available()
  }

  func measures() throws -> [BenchmarkResult] {
    try plan.sizes.flatMap { size in
      let mtu = size - 14
      let ours = try VXLANTestbed(
        weft: "weft", mtu: mtu, cores: [cores.generator, cores.worker], idle: .adaptive)
      defer { ours.close() }
      try prove(ours)
      guard !plan.against.isEmpty else {
        return [try pairs(size, nil).measure(in: run) { try sample(ours) }]
      }
      return try plan.against.map { name in
        let theirs = try VXLANTestbed(kernel: name, mtu: mtu)
        defer { theirs.close() }
        try prove(theirs)
        return try pairs(size, name).measure(in: run) {
          try sample(ours)
        } theirs: {
          try sample(theirs)
        }
      }
    }
  }

  private func pairs(_ size: Int, _ competitor: String?) -> PairedBenchmark {
    PairedBenchmark(
      subject: .init(name: "stream", size: size, against: competitor, unit: .bytesPerSecond),
      schedule: plan.schedule)
  }

  /// Checks connectivity with a short stream.
  private func prove(_ junction: VXLANTestbed) throws {
    _ = try stream(through: junction, start: 0, seconds: 0.05)
  }

  private func sample(_ junction: VXLANTestbed) throws -> Sample {
    // Half a second is enough for TCP to ramp up on a link without delay.
    try stream(through: junction, start: min(0.5, plan.seconds / 2), seconds: plan.seconds)
  }

  private func stream(
    through junction: VXLANTestbed, start: Double, seconds: Double
  ) throws -> Sample {
    let before = try junction.losses()
    let begin = Stopwatch.now + UInt64(start * 1e9)
    let timetable = TCPTestStream.Schedule(begin: begin, end: begin + UInt64(seconds * 1e9))
    let stream = try TCPTestStream(between: junction.hosts, cores: cores, timetable, in: run)
    let busy = Result { try timetable.busySeconds(in: run) }
    let outcome = try stream.outcome()
    try run.check()
    let cpuSeconds = try busy.get()
    let losses = try junction.losses()
    var line =
      "  \(junction.hosts.name): \(figure(Double(outcome.counted) / seconds)) bytes/s, "
      + "\(outcome.retransmissions) segments sent again"
    if let before, let losses { line += "; " + losses.since(before).text }
    run.report(line)
    return Sample(
      frames: Int(outcome.counted), seconds: seconds, cpuSeconds: cpuSeconds,
      lost: Int(outcome.sent - outcome.received))
  }
}
