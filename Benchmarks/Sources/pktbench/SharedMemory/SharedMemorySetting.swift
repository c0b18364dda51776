// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// The values of `--ports`.
enum PortKindOption: String, CaseIterable, Sendable, ExpressibleByArgument {
  case veth, memif, dpdk
}

/// The load generator's port driver: DPDK or the built-in memif client.
enum LoadGeneratorDriver: String, CaseIterable, Sendable, ExpressibleByArgument {
  case dpdk, own
}

/// The competitors for shared-memory benchmarks.
enum SharedMemoryCompetitor: String, CaseIterable, Sendable {
  case openVSwitch = "ovs-dpdk"
  case vpp
  case testpmd
  /// Weft without encryption, policy or idle ports.
  case plain
  case otherBuild = "other-build"
  /// Weft on an IPv4 underlay, as the baseline for Weft on IPv6.
  case ipv4
}

/// Unvalidated options for shared-memory benchmarks. Omitted options are nil.
struct SharedMemoryOptions: Equatable, Sendable {
  var ports: PortKindOption?
  var underlay: SharedMemoryPortKind?
  var flows: [Int]?
  var hasPolicy: Bool?
  var silentCount: Int?
  var client: LoadGeneratorDriver?
  var program: String?
  var holdSeconds: Double?
  var ring: Int?

  /// The names of the options given, other than `ports`.
  var given: [String] {
    let options: [(name: String, isGiven: Bool)] = [
      ("underlay", underlay != nil), ("flows", flows != nil), ("policy", hasPolicy != nil),
      ("silent", silentCount != nil), ("ring", ring != nil),
      ("client", client != nil), ("weftd", program != nil), ("hold", holdSeconds != nil),
    ]
    return options.filter { $0.isGiven }.map { $0.name }
  }
}

/// Validated settings for benchmarking a daemon with shared-memory ports.
struct SharedMemorySetting: Equatable, Sendable {
  var ports = BenchmarkHostPortKinds()
  /// The UDP flow counts to measure.
  var flows: [Int] = [1]
  var hasPolicy: Bool = false
  /// The number of additional connected but idle memif ports.
  var silentCount: Int = 0
  /// Nil selects DPDK if it is installed.
  var client: LoadGeneratorDriver?
  /// The path of `weftd`, or nil for the one next to pktbench.
  var program: String?
  /// If set, runs only Weft for this long, for profiling.
  var holdSeconds: Double?
  /// Descriptors per ring.
  var ring: Int = rings[0]
  /// The page size for the load generator and testpmd.
  var pages: DPDK.Pages = .huge

  /// The number of frames that the generator keeps in flight. Must match `load.c`.
  var window: Int { ring / 4 * 3 }

  static let rings: [Int] = [1024, 2048, 4096]
  static let flowCounts: NumericOptionSpec = .init(range: 1...60_000, fallback: [1], unit: "flows")
  static let silentCounts: NumericOptionSpec = .init(range: 0...1000, fallback: [0], unit: "ports")
  /// The sink distinguishes test frames from ESP heartbeats by length, which limits the size.
  static let sizes: NumericOptionSpec = .init(
    range: 60...1420, fallback: [64, 1400], unit: "bytes")
  static let holdRange: ClosedRange<Double> = 0.1...3600
}

extension ScenarioRequest {
  /// The shared-memory settings with defaults applied, or nil for veth ports.
  var sharedMemorySetting: SharedMemorySetting? {
    guard let kind = sharedMemory.ports.flatMap({ SharedMemoryPortKind(rawValue: $0.rawValue) })
    else {
      return nil
    }
    return SharedMemorySetting(
      ports: BenchmarkHostPortKinds(containers: kind, underlay: sharedMemory.underlay ?? kind),
      flows: sharedMemory.flows ?? SharedMemorySetting.flowCounts.fallback,
      hasPolicy: sharedMemory.hasPolicy ?? false,
      silentCount: sharedMemory.silentCount ?? 0, client: sharedMemory.client,
      program: sharedMemory.program,
      holdSeconds: sharedMemory.holdSeconds, ring: sharedMemory.ring ?? SharedMemorySetting.rings[0]
    )
  }
}

extension ScenarioDescription {
  /// Returns a copy with the sizes and competitors for shared-memory ports, if those are requested.
  func between(portsOf requested: ScenarioRequest) -> ScenarioDescription {
    guard hasSharedMemory, let setting = requested.sharedMemorySetting else { return self }
    let isBurdened: Bool =
      requested.isEncrypted == true || setting.hasPolicy || setting.silentCount > 0
    let usual: [SharedMemoryCompetitor] =
      if setting.holdSeconds != nil { [] } else if isBurdened { [.plain] } else {
        setting.client == .own ? [.testpmd] : [.openVSwitch, .testpmd]
      }
    var description: ScenarioDescription = self
    description.sizes = NumericOptionSpec(
      range: SharedMemorySetting.sizes.range,
      fallback: sizes?.fallback.count == 1 ? [64] : SharedMemorySetting.sizes.fallback,
      unit: "bytes")
    description.competitors = SharedMemoryCompetitor.allCases.map { $0.rawValue }
    description.defaultCompetitors = usual.map { $0.rawValue }
    description.optionalCompetitorsOfEncrypted = []
    description.competitorsOfEncrypted =
      name == TrafficDirection.decap.rawValue ? [] : competitorsOfEncrypted.map { _ in [] }
    return description
  }

  /// Validates the shared-memory options.
  func sharedMemoryProblems(_ requested: ScenarioRequest) -> [OptionProblem] {
    guard hasSharedMemory else {
      let given: [String] =
        (requested.sharedMemory.ports == nil ? [] : ["ports"]) + requested.sharedMemory.given
      return given.filter { !hasStreams || $0 != "weftd" }.map {
        OptionProblem(
          option: $0, message: "\(name) has no such option",
          accepted: "it with \($0 == "weftd" ? "stream, " : "")encap, decap, bridge and loss only")
      }
    }
    guard let setting = requested.sharedMemorySetting else {
      return requested.sharedMemory.given.map {
        OptionProblem(
          option: $0, message: "veths have no such option", accepted: "it with memif or dpdk")
      }
    }
    let against: [String] = requested.against ?? []
    let hasVhostUser: Bool =
      setting.ports.hasDPDK || against.contains(SharedMemoryCompetitor.openVSwitch.rawValue)
    let hold: Double? = setting.holdSeconds
    let checks: [(option: String, message: String?, accepted: String)] = [
      (
        "flows", problem(setting.flows, in: SharedMemorySetting.flowCounts),
        SharedMemorySetting.flowCounts.accepted
      ),
      (
        "silent", problem([setting.silentCount], in: SharedMemorySetting.silentCounts),
        "a number of ports \(SharedMemorySetting.silentCounts.interval)"
      ),
      (
        "hold",
        hold.flatMap { SharedMemorySetting.holdRange.contains($0) ? nil : "\($0) is out of range" },
        "a number of seconds from 0.1 to 3600"
      ),
      (
        "ring",
        SharedMemorySetting.rings.contains(setting.ring)
          ? nil : "\(setting.ring) is not a supported length", "1024, 2048 or 4096"
      ),
      ("hold", hold != nil && name == "loss" ? "a search is not held" : nil, "it with encap"),
      ("against", hold == nil || against.isEmpty ? nil : "what is held runs alone", "none"),
      (
        "client",
        setting.client == .own && hasVhostUser
          ? "our own client does not speak vhost-user" : nil,
        "dpdk, with DPDK's ports and against ovs-dpdk"
      ),
      (
        "against",
        against.contains(SharedMemoryCompetitor.ipv4.rawValue)
          && (name != TrafficDirection.encap.rawValue || requested.isEncrypted == true
            || against.count > 1)
          ? "ipv4 has ours put frames into VXLAN over IPv6" : nil, "it alone, with encap in clear"
      ),
      (
        "underlay",
        name == TrafficDirection.bridge.rawValue && requested.sharedMemory.underlay != nil
          ? "no frame of \(name) passes the underlay" : nil, "it with encap and decap"
      ),
    ]
    return checks.compactMap { check in
      check.message.map {
        OptionProblem(option: check.option, message: $0, accepted: check.accepted)
      }
    }
  }

  /// Help text for the option values with `--ports memif` or `dpdk`.
  static let sharedMemoryValues: [String] = [
    "VALUES WITH --ports memif OR dpdk",
    "  --underlay memif or dpdk, but not with bridge; default: as --ports",
    "  --size     \(SharedMemorySetting.sizes.accepted); default: 64 1400",
    "  --flows    \(SharedMemorySetting.flowCounts.accepted); default: 1",
    "  --silent   a number of ports \(SharedMemorySetting.silentCounts.interval); default: 0",
    "  --client   dpdk, or own with memif alone; default: dpdk if it is installed",
    "  --ring     1024, 2048 or 4096 descriptors; default: 1024",
    "  --against  vpp, ovs-dpdk, testpmd, plain, ipv4, other-build or none; default:",
    "             ovs-dpdk testpmd, or plain with --encrypted, --policy or --silent",
  ]

  /// Help text for the shared-memory methodology.
  static let sharedMemoryMethod: String = """
    With --ports memif or dpdk, a full weftd runs in its own namespace, with learning and \
    isolation enabled and one worker on the second core. A generator on the first core sends and \
    counts frames with DPDK's zero-copy memif or virtio-user driver (Debian: libdpdk-dev, gcc, \
    pkg-config). It is built from Benchmarks/dpdk-load.c for each run, rewrites each frame's \
    headers and keeps three quarters of --ring in flight. All flows are verified before and \
    after a comparison; during it, every length and one frame per 64 bursts. A lost or corrupted \
    frame fails the run.

    DPDK's drivers cost the generator about as much for a small frame as Weft needs to forward it. \
    --client own selects a lighter memif client, which is not the limit.

    With --ports dpdk, the ports and the underlay use DPDK's vhost-user in place of a NIC, with \
    the same client as Open vSwitch; libweft-dpdk.so must be next to weftd. --underlay selects a \
    different type for the underlay. A busy-polling switch is paused while another is measured.

    "vpp" is a VPP bridge domain doing the same work on memif, with one worker; set \
    \(VPPProcess.variable) to its installation prefix. With --encrypted, VPP uses ESP in transport \
    mode with the fastest of its crypto engines. For decap --encrypted, a peer encrypts 8,192 \
    frames at a time, and only their playback to the switch is timed.

    "ovs-dpdk" is Open vSwitch doing the same work on vhost-user, with the best of four cache \
    settings; set \(OpenVSwitch.variable) to the directory of its unpacked packages. "testpmd" \
    forwards plain frames without reading them, over the same port types. "plain" is weftd without \
    --encrypted, --policy and --silent; \
    "other-build" is the weftd at \(DaemonStreamBenchmark.otherBuild) \
    with them. Silent ports use memif; without DPDK ports, idle CPU usage is then also measured. \
    "ipv4" compares weftd on an IPv6 underlay with weftd on IPv4.

    Each side is measured in 0.1 s slices, with the core-to-core cache line latency sampled in \
    between. If that latency is bimodal, CORES shows near or far and only slices of the same mode \
    are compared; up to twice as many pairs run until one mode has enough. WAITING is the \
    generator's idle share for each side.
    """
}
