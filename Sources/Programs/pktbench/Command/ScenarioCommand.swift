// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// What to measure; scenario files have the same for keys.
///
/// All scenarios read all options, so that each can say what it accepts; their help shows those
/// that they take.
struct ScenarioOptions<Measured: Scenario>: ParsableArguments {
  @Option(
    name: .customLong("size"), parsing: .upToNextOption,
    help: Self.help(
      "Bytes of a frame, without frame check sequence; each is measured.", "bytes",
      if: Measured.description.sizes != nil))
  var sizes: [Int] = []

  @Option(
    parsing: .upToNextOption,
    help: Self.help(
      "\(Measured.description.entriesMeaning); each is measured.", "count",
      if: Measured.description.entries != nil))
  var entries: [Int] = []

  @Option(
    name: .customLong("batch"), parsing: .upToNextOption,
    help: Self.help(
      "Packets dealt with together; each is measured.", "count",
      if: Measured.description.batches != nil))
  var batches: [Int] = []

  @Option(
    parsing: .upToNextOption,
    help: Self.help(
      "Peers that packets go to; each is measured.", "count", if: Measured.description.peers != nil)
  )
  var peers: [Int] = []

  @Option(
    name: .customLong("wire-mtu"),
    help: Self.help(
      "The MTU of the wire between the hosts.", "bytes", if: Measured.description.wireMTU != nil))
  var wireMTU: Int?

  @Flag(
    help: Self.help(
      "Ours encrypts what goes between hosts.", nil,
      if: Measured.description.competitorsOfEncrypted != nil))
  var encrypted = false

  @Option(
    help: Self.help(
      "Whole daemons with offloads, or the bare engine without.", "on|off",
      if: Measured.description.hasStreams))
  var offloads: OnOrOff?

  @Option(
    help: Self.help(
      "Hosts that the containers are on.", "count", if: Measured.description.hasStreams))
  var hosts: Int?

  @Option(
    name: .customLong("path"), parsing: .upToNextOption,
    help: Self.help(
      "From whom to whom streams go; each is measured.", "name",
      if: Measured.description.hasStreams))
  var paths: [StreamPath] = []

  @Option(
    parsing: .upToNextOption,
    help: Self.help(
      "Streams at a time; each is measured.", "count", if: Measured.description.hasStreams))
  var streams: [Int] = []

  @Flag(
    help: Self.help(
      "As many streams go back at the same time.", nil, if: Measured.description.hasStreams))
  var bothWays = false

  @Option(
    help: Self.help(
      "Whether the wire takes a tunnel's GSO packets whole.", "on|off",
      if: Measured.description.hasStreams))
  var tunnelSegmentation: OnOrOff?

  @Flag(
    help: Self.help(
      "The link takes no GSO packets, and its receiver has GRO.", nil,
      if: Measured.description.hasStreams))
  var wire = false

  @Flag(
    help: Self.help(
      "Time requests and responses of 64 bytes instead of a stream.", nil,
      if: Measured.description.hasStreams))
  var roundTrip = false

  @Flag(
    help: Self.help("Our containers are isolated.", nil, if: Measured.description.hasStreams))
  var isolation = false

  @Option(
    name: .customLong("datapath"), parsing: .upToNextOption,
    help: Self.help(
      "Ours on both hosts, or the sender's and the receiver's.", "name",
      if: Measured.description.hasStreams))
  var datapaths: [StreamDatapath] = []

  @Option(
    name: .customLong("ipv6"),
    help: Self.help(
      "The containers' packets, the hosts' or both are IPv6.", "inside|outside|both",
      if: Measured.description.hasStreams))
  var ipv6: StreamIPv6?

  @Option(
    help: Self.help(
      "The bare engine on veths, or a whole weftd in shared memory.", "veth|memif|dpdk",
      if: Measured.description.hasSharedMemory))
  var ports: PortChoice?

  @Option(
    help: Self.help(
      "With memif or dpdk: the underlay's kind, if it differs.", "memif|dpdk",
      if: Measured.description.hasSharedMemory))
  var underlay: SharedPort?

  @Option(
    parsing: .upToNextOption,
    help: Self.help(
      "With memif or dpdk: flows that take turns; each is measured.", "count",
      if: Measured.description.hasSharedMemory))
  var flows: [Int] = []

  @Flag(
    help: Self.help(
      "With memif or dpdk: a policy has each flow tracked.", nil,
      if: Measured.description.hasSharedMemory))
  var policy = false

  @Option(
    help: Self.help(
      "With memif or dpdk: further ports whose clients send nothing.", "count",
      if: Measured.description.hasSharedMemory))
  var silent: Int?

  @Option(
    help: Self.help(
      "With memif or dpdk: whose driver sends and counts.", "dpdk|own",
      if: Measured.description.hasSharedMemory))
  var client: ClientChoice?

  @Option(
    help: Self.help(
      (Measured.description.hasStreams ? "Another" : "With memif or dpdk: another")
        + " daemon than the one beside this program.", "path",
      if: Measured.description.hasSharedMemory || Measured.description.hasStreams))
  var weftd: String?

  @Option(
    help: Self.help(
      "With memif or dpdk: keep ours busy alone for so long, for a profiler.", "seconds",
      if: Measured.description.hasSharedMemory))
  var hold: Double?

  @Option(
    parsing: .upToNextOption,
    help: Self.help(
      "Whom to compare with, in turn; none measures ours alone.", "name",
      if: !Measured.description.competitors.isEmpty))
  var against: [String] = []

  @Option(help: ArgumentHelp("Pairs of ours and theirs; rounds, alone.", valueName: "count"))
  var pairs: Int?

  @Option(help: ArgumentHelp("How long each side of a pair is measured.", valueName: "seconds"))
  var seconds: Double?

  /// The help of an option that only some scenarios have.
  private static func help(
    _ text: String, _ valueName: String?, if isThere: Bool
  ) -> ArgumentHelp {
    ArgumentHelp(text, valueName: valueName, visibility: isThere ? .default : .hidden)
  }

  /// What was said, without what was not.
  var wishes: ScenarioWishes {
    ScenarioWishes(
      sizes: sizes.isEmpty ? nil : sizes, entries: entries.isEmpty ? nil : entries,
      batches: batches.isEmpty ? nil : batches, peers: peers.isEmpty ? nil : peers,
      wireMTU: wireMTU, isEncrypted: encrypted ? true : nil,
      against: against.isEmpty ? nil : against == ["none"] ? [] : against, pairs: pairs,
      seconds: seconds,
      streams: StreamWishes(
        hasOffloads: offloads?.isOn, hostCount: hosts, paths: paths.isEmpty ? nil : paths,
        counts: streams.isEmpty ? nil : streams, isBothWays: bothWays ? true : nil,
        hasTunnelSegmentation: tunnelSegmentation?.isOn, isWire: wire ? true : nil,
        isRoundTrip: roundTrip ? true : nil, isIsolated: isolation ? true : nil,
        datapaths: datapaths.isEmpty ? nil : datapaths, ipv6: ipv6),
      sharedMemory: SharedMemoryWishes(
        ports: ports, underlay: underlay, flows: flows.isEmpty ? nil : flows,
        hasPolicy: policy ? true : nil,
        silentCount: silent, client: client, program: weftd, holdSeconds: hold))
  }
}

/// The value of an option that is a switch.
enum OnOrOff: String, CaseIterable, ExpressibleByArgument {
  case on, off

  var isOn: Bool { self == .on }
}

/// What happens with the results.
struct ResultOptions: ParsableArguments {
  @Option(
    help: ArgumentHelp(
      "Write the results to this file as JSON; - is standard output, without the table.",
      valueName: "file"))
  var json: String?

  @Option(
    help: ArgumentHelp(
      "Write a page with plots to this file, which needs no network.", valueName: "file"))
  var html: String?

  @Flag(help: "Write no progress to standard error.")
  var quiet = false
}

/// `pktbench SCENARIO`: runs the scenario with what the command line says.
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
      return try Measured.description.plan(for: options.wishes)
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
  /// The help's text: how it measures, what the options take.
  var discussion: String {
    let numbers = { (numbers: [Int]) in numbers.map(String.init).joined(separator: " ") }
    var lines = ["VALUES"]
    for (option, setting) in [
      ("size   ", sizes), ("entries", entries), ("batch  ", batches), ("peers  ", peers),
    ] {
      guard let setting else { continue }
      lines.append("  --\(option)  \(setting.accepted); usual: \(numbers(setting.fallback))")
    }
    if let wireMTU {
      lines.append(
        "  --wire-mtu \(accepted("wire-mtu")); usual: \(numbers(wireMTU.fallback))")
    }
    if hasStreams {
      lines += [
        "  --offloads on or off; usual: off", "  --hosts    \(accepted("hosts")); usual: 2",
        "  --streams  \(accepted("streams")); usual: 1",
        "  --tunnel-segmentation on or off; usual: on",
        "  --path     overlay, local, outward, inward or host; usual: overlay",
        "  --datapath automatic, engine or xdp-underlay; usual: automatic",
      ]
    } else if competitorsOfEncrypted != nil {
      lines.append("  --encrypted  ours is VXLAN in ESP; usual: plain VXLAN")
    }
    let usual = usualCompetitors.isEmpty ? "none" : usualCompetitors.joined(separator: " ")
    if !competitors.isEmpty {
      lines.append("  --against  \(accepted("against")); usual: \(usual)")
    }
    lines += [
      "  --pairs    \(accepted("pairs")); usual: \(pairs)",
      "  --seconds  \(accepted("seconds")); usual: \(seconds)",
    ]
    if hasSharedMemory { lines += [""] + Self.sharedMemoryValues }
    let method = hasSharedMemory ? method + "\n\n" + Self.sharedMemoryMethod : method
    return [method, lines.joined(separator: "\n"), ExitStatus.help].joined(separator: "\n\n")
  }
}
