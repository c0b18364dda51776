// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Workloads

/// A scenario's command-line options, which are also the keys of scenario files.
///
/// Every scenario parses all options so that it can give specific errors. Help hides unsupported
/// options.
struct ScenarioOptions<Measured: Scenario>: ParsableArguments {
  @Option(
    name: .customLong("size"), parsing: .upToNextOption,
    help: Self.help(
      "Frame sizes to measure, in bytes excluding the FCS.", "bytes",
      if: Measured.description.sizes != nil))
  var sizes: [Int] = []

  @Option(
    parsing: .upToNextOption,
    help: Self.help(
      "\(Measured.description.entriesMeaning); each value is measured.", "count",
      if: Measured.description.entries != nil))
  var entries: [Int] = []

  @Option(
    name: .customLong("batch"), parsing: .upToNextOption,
    help: Self.help(
      "Batch sizes to measure.", "count",
      if: Measured.description.batches != nil))
  var batches: [Int] = []

  @Option(
    parsing: .upToNextOption,
    help: Self.help(
      "Peer counts to measure.", "count", if: Measured.description.peers != nil)
  )
  var peers: [Int] = []

  @Option(
    parsing: .upToNextOption,
    help: Self.help(
      "Worker counts of each host to measure.", "count", if: Measured.description.workers != nil))
  var workers: [Int] = []

  @Option(
    name: .customLong("wire-mtu"),
    help: Self.help(
      "The MTU of the link between the hosts.", "bytes", if: Measured.description.wireMTU != nil))
  var wireMTU: Int?

  @Flag(
    help: Self.help(
      "Enable Weft's encryption between hosts.", nil,
      if: Measured.description.competitorsOfEncrypted != nil || Measured.self == DecapScenario.self)
  )
  var encrypted = false

  @Option(
    help: Self.help(
      "Run full daemons with offloads, or the data plane alone without.", "on|off",
      if: Measured.description.hasStreams))
  var offloads: OnOrOff?

  @Option(
    help: Self.help(
      "Number of hosts.", "count", if: Measured.description.hasStreams))
  var hosts: Int?

  @Option(
    name: .customLong("path"), parsing: .upToNextOption,
    help: Self.help(
      "Traffic paths to measure.", "name",
      if: Measured.description.hasStreams))
  var paths: [StreamPath] = []

  @Option(
    parsing: .upToNextOption,
    help: Self.help(
      "Parallel stream counts to measure.", "count",
      if: Measured.description.hasStreams || Measured.description.streamCounts != nil))
  var streams: [Int] = []

  @Flag(
    help: Self.help(
      "Run streams in both directions at once.", nil, if: Measured.description.hasStreams))
  var bothWays = false

  @Option(
    help: Self.help(
      "Whether the link supports tunnel segmentation offload.", "on|off",
      if: Measured.description.hasStreams))
  var tunnelSegmentation: OnOrOff?

  @Flag(
    help: Self.help(
      "Emulate a physical link: no GSO, and GRO on the receiver.", nil,
      if: Measured.description.hasStreams || Measured.description.streamCounts != nil))
  var wire = false

  @Flag(
    help: Self.help(
      "Measure 64-byte request/response latency instead of throughput.", nil,
      if: Measured.description.hasStreams))
  var roundTrip = false

  @Flag(
    help: Self.help(
      "Enable isolation for Weft's containers.", nil, if: Measured.description.hasStreams))
  var isolation = false

  @Option(
    name: .customLong("datapath"), parsing: .upToNextOption,
    help: Self.help(
      "Weft's datapath: one for both hosts, or the sender's and the receiver's.", "name",
      if: Measured.description.hasStreams))
  var datapaths: [StreamDatapath] = []

  @Option(
    name: .customLong("ipv6"),
    help: Self.help(
      "Use IPv6 in the overlay, the underlay or both.", "inside|outside|both",
      if: Measured.description.hasStreams))
  var ipv6: StreamIPv6Layers?

  @Option(
    help: Self.help(
      "The port type: veths (data plane only) or shared memory (a full weftd).", "veth|memif|dpdk",
      if: Measured.description.hasSharedMemory))
  var ports: PortKindOption?

  @Option(
    help: Self.help(
      "With memif or dpdk: the underlay's port type, if different.", "memif|dpdk",
      if: Measured.description.hasSharedMemory))
  var underlay: SharedMemoryPortKind?

  @Option(
    parsing: .upToNextOption,
    help: Self.help(
      "With memif or dpdk: flow counts to measure.", "count",
      if: Measured.description.hasSharedMemory))
  var flows: [Int] = []

  @Flag(
    help: Self.help(
      "With memif or dpdk: apply a policy, so that every flow is tracked.", nil,
      if: Measured.description.hasSharedMemory))
  var policy = false

  @Option(
    help: Self.help(
      "With memif or dpdk: number of additional idle ports.", "count",
      if: Measured.description.hasSharedMemory))
  var silent: Int?

  @Option(
    help: Self.help(
      "With memif or dpdk: descriptors per ring, for all sides.", "count",
      if: Measured.description.hasSharedMemory))
  var ring: Int?

  @Option(
    help: Self.help(
      "With memif or dpdk: the load generator's driver.", "dpdk|own",
      if: Measured.description.hasSharedMemory))
  var client: LoadGeneratorDriver?

  @Option(
    help: Self.help(
      (Measured.description.hasStreams ? "Another" : "With memif or dpdk: another")
        + " daemon than the one beside this program.", "path",
      if: Measured.description.hasSharedMemory || Measured.description.hasStreams))
  var weftd: String?

  @Option(
    help: Self.help(
      "With memif or dpdk: keep Weft under load for this many seconds, for profiling.", "seconds",
      if: Measured.description.hasSharedMemory))
  var hold: Double?

  @Option(
    parsing: .upToNextOption,
    help: Self.help(
      "Competitors to compare with, or none.", "name",
      if: !Measured.description.competitors.isEmpty))
  var against: [String] = []

  @Option(
    help: ArgumentHelp(
      "Number of Weft/competitor sample pairs, or of rounds without a competitor.",
      valueName: "count"))
  var pairs: Int?

  @Option(help: .pairsMax) var pairsMax: Int?

  @Option(help: ArgumentHelp("Duration of each sample, in seconds.", valueName: "seconds"))
  var seconds: Double?

  /// Returns help text that is hidden unless the scenario supports the option.
  private static func help(
    _ text: String, _ valueName: String?, if exists: Bool
  ) -> ArgumentHelp {
    ArgumentHelp(text, valueName: valueName, visibility: exists ? .default : .hidden)
  }

  /// The options given by the user, without defaults.
  var requested: ScenarioRequest {
    ScenarioRequest(
      sizes: sizes.isEmpty ? nil : sizes, entries: entries.isEmpty ? nil : entries,
      batches: batches.isEmpty ? nil : batches, peers: peers.isEmpty ? nil : peers,
      workers: workers.isEmpty ? nil : workers,
      wireMTU: wireMTU, isEncrypted: encrypted ? true : nil,
      against: against.isEmpty ? nil : against == ["none"] ? [] : against, pairs: pairs,
      pairsMax: pairsMax, seconds: seconds,
      streams: StreamOptions(
        hasOffloads: offloads?.isOn, hostCount: hosts, paths: paths.isEmpty ? nil : paths,
        counts: streams.isEmpty ? nil : streams, isBothWays: bothWays ? true : nil,
        hasTunnelSegmentation: tunnelSegmentation?.isOn, isWire: wire ? true : nil,
        isRoundTrip: roundTrip ? true : nil, isIsolated: isolation ? true : nil,
        datapaths: datapaths.isEmpty ? nil : datapaths, ipv6: ipv6),
      sharedMemory: SharedMemoryOptions(
        ports: ports, underlay: underlay, flows: flows.isEmpty ? nil : flows,
        hasPolicy: policy ? true : nil,
        silentCount: silent, client: client, program: weftd, holdSeconds: hold, ring: ring))
  }
}

enum OnOrOff: String, CaseIterable, ExpressibleByArgument {
  case on, off

  var isOn: Bool { self == .on }
}

/// Output options.
struct ResultOptions: ParsableArguments {
  @Option(
    help: ArgumentHelp(
      "Write the results to this file as JSON; - is standard output, without the table.",
      valueName: "file"))
  var json: String?

  @Option(
    help: ArgumentHelp(
      "Write a self-contained HTML page with plots to this file.", valueName: "file"))
  var html: String?

  @Flag(help: "Do not print progress to standard error.")
  var quiet = false
}

/// `pktbench SCENARIO`: runs one scenario with command-line options.
struct ScenarioCommand<Measured: Scenario>: ParsableCommand {
  static var configuration: CommandConfiguration {
    CommandConfiguration(
      commandName: Measured.description.name, abstract: Measured.description.abstract,
      discussion: Measured.description.discussion)
  }

  @OptionGroup(title: "What to measure") var options: ScenarioOptions<Measured>
  @OptionGroup(title: "Results") var results: ResultOptions

  func validate() throws { _ = try plan() }

  func run() throws {
    try ScenarioRunner.run(Measured.self, try plan(), results: results)
  }

  private func plan() throws -> ScenarioPlan {
    do throws(OptionProblems) {
      return try Measured.description.plan(for: options.requested)
    } catch {
      throw ValidationError(error.commandLineText)
    }
  }
}

extension OptionProblems {
  /// A line for each problem.
  var commandLineText: String {
    problems.map { "--\($0.option): \($0.message); accepted: \($0.accepted)" }
      .joined(separator: "\n")
  }
}

extension ScenarioDescription {
  /// The scenario's help text: its method, option values and exit codes.
  var discussion: String {
    let numbers = { (numbers: [Int]) in numbers.map(String.init).joined(separator: " ") }
    var lines = ["VALUES"]
    for (option, setting) in [
      ("size   ", sizes), ("entries", entries), ("batch  ", batches), ("peers  ", peers),
      ("streams", streamCounts),
    ] {
      guard let setting else { continue }
      lines.append("  --\(option)  \(setting.accepted); default: \(numbers(setting.fallback))")
    }
    if let workers { lines.append("  --workers  \(workers.accepted); default: 1 2 4 …") }
    if let wireMTU {
      lines.append(
        "  --wire-mtu \(accepted("wire-mtu")); default: \(numbers(wireMTU.fallback))")
    }
    if hasStreams {
      lines += [
        "  --offloads on or off; default: off", "  --hosts    \(accepted("hosts")); default: 2",
        "  --streams  \(accepted("streams")); default: 1",
        "  --tunnel-segmentation on or off; default: on",
        "  --path     overlay, local, outward, inward or host; default: overlay",
        "  --datapath automatic, engine or xdp-underlay; default: automatic",
      ]
    } else if competitorsOfEncrypted != nil {
      lines.append("  --encrypted  Weft encrypts with AES-256-GCM; default: plain VXLAN")
    }
    let usual = defaultCompetitors.isEmpty ? "none" : defaultCompetitors.joined(separator: " ")
    if !competitors.isEmpty {
      lines.append("  --against  \(accepted("against")); default: \(usual)")
    }
    lines += [
      "  --pairs    \(accepted("pairs")); default: \(pairs)",
      "  --seconds  \(accepted("seconds")); default: \(seconds)",
    ]
    if hasSharedMemory { lines += [""] + Self.sharedMemoryValues }
    let method = hasSharedMemory ? method + "\n\n" + Self.sharedMemoryMethod : method
    return [method, lines.joined(separator: "\n"), ExitStatus.help].joined(separator: "\n\n")
  }
}

extension ArgumentHelp {
  static var pairsMax: ArgumentHelp {
    ArgumentHelp(
      """
      Go on measuring a noisy result up to this many pairs. (default: the value of --pairs if \
      given, else \(RoundSchedule.defaultSetCount) times its default)
      """, valueName: "count")
  }
}
