// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// The kinds of ports that frames can be measured between.
enum PortChoice: String, CaseIterable, Sendable, ExpressibleByArgument {
  case veth, memif
}

/// Whose driver the load program has at its ports.
enum ClientChoice: String, CaseIterable, Sendable, ExpressibleByArgument {
  case dpdk, own
}

/// The competitors between ports in shared memory.
enum MemifRival: String, CaseIterable, Sendable {
  case openVSwitch = "ovs-dpdk"
  case testpmd
  /// Our own daemon without encryption, policy and silent ports.
  case plain
  case otherBuild = "other-build"
}

/// What was said about ports in shared memory; nil where nothing was.
struct MemifWishes: Equatable, Sendable {
  var ports: PortChoice?
  var flows: [Int]?
  var hasPolicy: Bool?
  var silentCount: Int?
  var client: ClientChoice?
  var program: String?
  var holdSeconds: Double?

  /// The options beside `ports` that were given.
  var given: [String] {
    let options: [(name: String, isGiven: Bool)] = [
      ("flows", flows != nil), ("policy", hasPolicy != nil), ("silent", silentCount != nil),
      ("client", client != nil), ("weftd", program != nil), ("hold", holdSeconds != nil),
    ]
    return options.filter { $0.isGiven }.map { $0.name }
  }
}

/// How a whole daemon is measured between ports in shared memory.
struct MemifSetting: Equatable, Sendable {
  /// Flows of UDP that take turns; each number is measured.
  var flows: [Int] = [1]
  var hasPolicy: Bool = false
  /// Further ports, whose clients are connected and send nothing.
  var silentCount: Int = 0
  /// Nil: DPDK's if it is installed.
  var client: ClientChoice?
  /// The path of `weftd`; nil for the one beside this program.
  var program: String?
  /// For how long ours runs alone instead of being compared; nil if it is compared.
  var holdSeconds: Double?

  static let flowCounts: NumberSetting = .init(range: 1...60_000, fallback: [1], unit: "flows")
  static let silentCounts: NumberSetting = .init(range: 0...1000, fallback: [0], unit: "ports")
  /// Longer frames would be as long as a heartbeat in ESP, by which the sink tells them apart.
  static let sizes: NumberSetting = .init(range: 60...1420, fallback: [64, 1400], unit: "bytes")
  static let holdRange: ClosedRange<Double> = 0.1...3600
}

extension ScenarioWishes {
  /// What is measured between ports in shared memory; nil between veths.
  var memifSetting: MemifSetting? {
    guard memif.ports == .memif else { return nil }
    return MemifSetting(
      flows: memif.flows ?? MemifSetting.flowCounts.fallback, hasPolicy: memif.hasPolicy ?? false,
      silentCount: memif.silentCount ?? 0, client: memif.client, program: memif.program,
      holdSeconds: memif.holdSeconds)
  }
}

extension ScenarioDescription {
  /// The same between ports in shared memory, if the wishes ask for those.
  func between(portsOf wishes: ScenarioWishes) -> ScenarioDescription {
    guard hasMemif, let setting = wishes.memifSetting else { return self }
    let isBurdened: Bool =
      wishes.isEncrypted == true || setting.hasPolicy || setting.silentCount > 0
    let usual: [MemifRival] =
      if setting.holdSeconds != nil { [] } else if isBurdened { [.plain] } else {
        setting.client == .own ? [.testpmd] : [.openVSwitch, .testpmd]
      }
    var description: ScenarioDescription = self
    description.sizes = MemifSetting.sizes
    description.competitors = MemifRival.allCases.map { $0.rawValue }
    description.usualCompetitors = usual.map { $0.rawValue }
    description.competitorsOfEncrypted = competitorsOfEncrypted.map { _ in [] }
    return description
  }

  /// What is wrong with the options of ports in shared memory.
  func memifProblems(_ wishes: ScenarioWishes) -> [OptionProblem] {
    guard hasMemif else {
      return ((wishes.memif.ports == nil ? [] : ["ports"]) + wishes.memif.given).map {
        OptionProblem(
          option: $0, message: "\(name) has no such option",
          accepted: "it with encap, decap and bridge only")
      }
    }
    guard let setting = wishes.memifSetting else {
      return wishes.memif.given.map {
        OptionProblem(option: $0, message: "veths have no such option", accepted: "it with memif")
      }
    }
    let against: [String] = wishes.against ?? []
    let hold: Double? = setting.holdSeconds
    let checks: [(option: String, message: String?, accepted: String)] = [
      (
        "flows", problem(setting.flows, in: MemifSetting.flowCounts),
        MemifSetting.flowCounts.accepted
      ),
      (
        "silent", problem([setting.silentCount], in: MemifSetting.silentCounts),
        "a number of ports \(MemifSetting.silentCounts.interval)"
      ),
      (
        "hold",
        hold.flatMap { MemifSetting.holdRange.contains($0) ? nil : "\($0) is out of range" },
        "a number of seconds from 0.1 to 3600"
      ),
      ("against", hold == nil || against.isEmpty ? nil : "what is held runs alone", "none"),
      (
        "client",
        setting.client == .own && against.contains(MemifRival.openVSwitch.rawValue)
          ? "our own client does not speak vhost-user" : nil, "dpdk, against ovs-dpdk"
      ),
    ]
    return checks.compactMap { check in
      check.message.map {
        OptionProblem(option: check.option, message: $0, accepted: check.accepted)
      }
    }
  }

  /// The lines of the help about values with `--ports memif`.
  static let memifValues: [String] = [
    "VALUES WITH --ports memif",
    "  --size     \(MemifSetting.sizes.accepted); usual: 64 1400",
    "  --flows    \(MemifSetting.flowCounts.accepted); usual: 1",
    "  --silent   a number of ports \(MemifSetting.silentCounts.interval); usual: 0",
    "  --client   dpdk or own; usual: dpdk if it is installed",
    "  --against  ovs-dpdk, testpmd, plain, other-build or none; usual: ovs-dpdk",
    "             testpmd, or plain with --encrypted, --policy or --silent",
  ]

  /// How ports in shared memory are measured.
  static let memifMethod: String = """
    With --ports memif ours is a whole weftd, started from a file in a namespace of its own, with \
    learning and isolation on and one worker on the second core. One program on the first core \
    sends and counts, by DPDK's drivers (Debian: libdpdk-dev, gcc, pkg-config): memif with \
    zero-copy, or virtio-user. It is built from Benchmarks/dpdk-load.c at each run. It writes each \
    frame's headers anew and keeps 768 frames under way. Before and after a comparison all bytes \
    of frames of all flows are compared; meanwhile every length, and a frame in 64 bursts. A frame \
    that is lost or wrong fails the run.

    "ovs-dpdk" is Open vSwitch on vhost-user, doing the same, at the best of four settings of its \
    caches; \(OpenVSwitch.variable) names the folder into which its packages are unpacked. \
    "testpmd" hands plain frames from one memif port to the other unread. "plain" is our own \
    daemon without what --encrypted, --policy and --silent add; "other-build" is the weftd of \
    \(DaemonStreams.otherBuild) with them. With --silent the idle daemon's share of a core is \
    measured, too.

    A side is measured in slices of 0.1 s, and between them the time that a cache line takes from \
    core to core. If those times form two heaps, CORES says near or far, and only like slices are \
    compared; up to twice as many pairs are measured until one heap has enough. WAITING is the \
    share of its time in which the generator had nothing to do, for ours and for theirs.
    """
}
