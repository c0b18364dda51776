// SPDX-License-Identifier: Apache-2.0

import Dataplane
import Forwarding
import Foundation

/// TCP between containers: through the bare engine, or with offloads through whole daemons.
enum StreamScenario: Scenario {
  static let description = ScenarioDescription(
    name: "stream", abstract: "TCP streams between containers, their host and the world.",
    method: """
      WITH --offloads off

      For each side four network namespaces are made: two hosts, joined by a veth with an MTU of \
      1500, and a container on each. Checksums, segmentation and reassembly (TX, TSO, GSO, GRO) \
      are switched off at the containers' ends, at both ends of the wire, and at the kernel's \
      VXLAN devices. The containers' MTU is --size without its 14 bytes of Ethernet.

      One stream is sent from the first core and received on the second, for both sides alike. \
      Ours is the data plane of weftd with one adaptive worker on each host, on the core that its \
      container uses, as if each host had one core. The competitor is a bridge with a VXLAN device \
      on both hosts, which works wherever the stack hands it a packet.

      The figure is payload received in a second, once the stream has run for a while. Every byte \
      is compared with what it must be. PER CPU SECOND is bytes for each second of processor time \
      of the whole machine, sender and receiver included. Retransmissions and what was dropped \
      where stand in the progress. Workers' frames must add up.

      WITH --offloads on

      What users see. Ours is the weftd beside this program, or that of --weftd with the weft \
      beside it, with one worker on each host: the sender's on the first core, the receiver's on \
      the second. Containers are attached by weft, and all offloads are as they come. TCP is \
      cubic. A single stream is sent on the first core and received on the second; for several the \
      kernel chooses. The figure is the sum of all streams. --path says where they go:

        overlay        between containers of two hosts; also --hosts 2
        local          between containers of one host; also --hosts 1
        outward        from a container to a machine outside, masqueraded
        inward         from that machine to a published port
        host           from the host to its own container

      The machine outside is on a link of its own, not on the underlay. Each path is compared with \
      those competitors that have it, and with the kernel if none is named:

        kernel-vxlan   bridges and VXLAN devices, never encrypted; overlay
        kernel-bridge  a bridge, and NAT by nftables; all other paths
        wireguard-go   \(WireGuardGo.variable), or that of PATH; overlay, ours encrypted
        engine         the same weftd with datapath = "engine"
        other-build    the weftd at \(DaemonStreams.otherBuild), set up as ours

      A veth hands 64 KiB over in one piece. With --wire the link between two machines does not, \
      for both sides: GSO, TSO and the segmentation of UDP and tunnels are off, and GRO is on. \
      LONGEST PACKET is then the longest frame that a packet socket sees at the receiving host's \
      underlay, ours and theirs, in a stream before the pairs; above 1514 bytes GRO has joined the \
      tunnel's packets.

      With --round-trip one TCP connection carries a request of 64 bytes and its response at a \
      time. The figure is the median in microseconds, and the ratio is theirs over ours, so that \
      more is better. --datapath xdp-underlay is "automatic" with underlay.mode = "xdp".

      With --ipv6 outside the hosts have addresses of IPv6 alone, and both sides send checksums of \
      UDP; with inside the streams go between addresses of IPv6 that the containers are given.

      Offloads are on without being named if another option or a competitor needs them. How the \
      frames of each weftd have travelled stands in the progress; they must add up.
      """,
    sizes: NumberSetting(range: 590...1464, fallback: [1464], unit: "bytes"), entries: nil,
    competitorsOfEncrypted: [], hasStreams: true,
    competitors: StreamRival.allCases.map(\.rawValue), usualCompetitors: ["kernel-vxlan"], pairs: 7,
    seconds: 2, needsRoot: true)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [Measure] {
    if let setting = plan.streams { return try DaemonStreams.measures(plan, setting, in: run) }
    return try StreamComparison(plan, in: run).measures()
  }
}

/// Streams through ours and through the kernel's tunnel, in turn.
private struct StreamComparison {
  let plan: ScenarioPlan
  let run: ScenarioRun
  private let cores: LaboratoryCores

  init(_ plan: ScenarioPlan, in run: ScenarioRun) throws {
    self.plan = plan
    self.run = run
    cores = try LaboratoryCores.available()
  }

  func measures() throws -> [Measure] {
    try plan.sizes.flatMap { size in
      let mtu = size - 14
      let ours = try Junction(
        weft: "weft", mtu: mtu, cores: [cores.generator, cores.worker], idle: .adaptive)
      defer { ours.close() }
      try prove(ours)
      guard !plan.against.isEmpty else {
        return [try pairs(size, nil).measure(in: run) { try sample(ours) }]
      }
      return try plan.against.map { name in
        let theirs = try Junction(kernel: name, mtu: mtu)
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

  private func pairs(_ size: Int, _ competitor: String?) -> AlternatingPairs {
    AlternatingPairs(
      subject: .init(name: "stream", size: size, against: competitor, unit: .bytesPerSecond),
      count: plan.pairs)
  }

  /// A short stream, of which every byte arrives.
  private func prove(_ junction: Junction) throws {
    _ = try stream(through: junction, start: 0, seconds: 0.05)
  }

  private func sample(_ junction: Junction) throws -> Sample {
    // Half a second is enough for TCP to find its pace over a wire without delay.
    try stream(through: junction, start: min(0.5, plan.seconds / 2), seconds: plan.seconds)
  }

  private func stream(
    through junction: Junction, start: Double, seconds: Double
  ) throws -> Sample {
    let before = try junction.losses()
    let begin = Stopwatch.now + UInt64(start * 1e9)
    let timetable = ByteStream.Timetable(begin: begin, end: begin + UInt64(seconds * 1e9))
    let stream = try ByteStream(between: junction.hosts, cores: cores, timetable, in: run)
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
