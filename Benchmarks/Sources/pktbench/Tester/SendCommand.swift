// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import CLaboratory
import Inet
import Workloads

/// `pktbench send`: generates traffic on a real port and accounts for it with the remote tester.
struct SendCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "send", abstract: "Generate traffic on a port and account for every frame.",
    discussion: """
      The remote end is `pktbench sink`, `pktbench reflect`, or any MAC-swapping reflector. Frames \
      are UDP datagrams with sequence numbers. Each is counted as RECEIVED, TX DROPS (sending \
      port), RX DROPS (receiving port), DAMAGED, or LOST in transit. For reflected frames, the \
      round-trip time counts from the scheduled send time.

      EXAMPLES
        pktbench send eth1                                to `pktbench sink eth1` on the same link
        pktbench send eth1 --imix --flows 10k --rate 1.5M
        pktbench send --dpdk 0000:01:00.0 --pcap web.pcap --seconds 10
        pktbench send --attach --to 10.32.0.7             through Weft, to `pktbench sink --attach`
        pktbench send eth1 --search --html path.html      RFC 2544

      \(TesterPortOptions.help)

      \(ExitStatus.help)
      """)

  @OptionGroup(title: "Port") var port: TesterPortOptions

  @Option(help: ArgumentHelp("The destination IP address.", valueName: "address"))
  var to: String = "\(TesterPort.defaultReceiver)"

  @Option(
    help: ArgumentHelp("The gateway (default: from the routing table).", valueName: "address"))
  var gateway: String?

  @Option(help: ArgumentHelp("The next hop's MAC address, instead of ARP.", valueName: "mac"))
  var toMac: String?

  @Flag(help: "Send only the load and expect no reply, for third-party receivers.")
  var oneWay: Bool = false

  @Option(
    name: .customLong("size"), parsing: .upToNextOption,
    help: ArgumentHelp(
      "Frame size in bytes excluding the FCS, 60 to 1514; multiple sizes alternate (default: 64).",
      valueName: "bytes"))
  var sizes: [Int] = []

  @Flag(help: "Send IMIX: 60, 590 and 1514 bytes in the ratio 7:4:1.")
  var imix: Bool = false

  @Option(
    help: ArgumentHelp(
      "Replay a capture with rewritten MAC addresses, ignoring its timing; once, unless --count or "
        + "--seconds is given.", valueName: "file"))
  var pcap: String?

  @Option(help: ArgumentHelp("Number of UDP flows, up to 1M (default: 1).", valueName: "count"))
  var flows: Quantity?

  @Option(
    help: ArgumentHelp(
      "Frames per second, like 250k or 1.5M (default: unlimited).", valueName: "rate"))
  var rate: Quantity?

  @Option(help: ArgumentHelp("Stop after this many frames.", valueName: "count"))
  var count: Quantity?

  @Option(
    help: ArgumentHelp(
      """
      Duration in seconds (default: 5 without --count); with --search, of each trial (default: 1).
      """,
      valueName: "seconds"))
  var seconds: Double?

  @Option(
    help: ArgumentHelp("Exit with 1 if loss exceeds this percentage.", valueName: "percent"))
  var lossMax: Double?

  @Flag(
    help: """
      Search for the highest rates without loss and with 0.5 %, up to --rate; then time round \
      trips at 10, 50 and 90 % of the latter.
      """)
  var search: Bool = false

  @Option(help: ArgumentHelp("Rounds of --search (default: 5).", valueName: "count"))
  var rounds: Int?

  @OptionGroup(title: "Results") var results: ResultOptions

  private var load: TesterFrameSequence {
    pcap.map { .capture(path: $0) } ?? (imix ? .imix : .sizes(sizes.isEmpty ? [64] : sizes))
  }

  private func target() throws -> TrafficSender.Target {
    TrafficSender.Target(
      address: try option("--to", address: to) ?? TesterPort.defaultReceiver,
      mac: try option("--to-mac", mac: toMac), gateway: try option("--gateway", address: gateway),
      answers: !oneWay)
  }

  func validate() throws {
    _ = try target()
    let ranges: [(String, [Double?], ClosedRange<Double>)] = [
      ("--size", sizes.map(Double.init), 60...1514), ("--rate", [rate?.value], 1...1e9),
      ("--flows", [flows?.value], 1...Double(TESTER_FLOWS_MAX)),
      ("--count", [count?.value], 1...1e14), ("--seconds", [seconds], 0.001...86_400),
      ("--loss-max", [lossMax], 0...100), ("--rounds", [rounds.map(Double.init)], 1...101),
    ]
    for (name, values, range) in ranges
    where !values.allSatisfy({ $0.map(range.contains) ?? true }) {
      let ends: [String] = [range.lowerBound, range.upperBound].map {
        $0 == $0.rounded() ? "\(Int($0))" : "\($0)"
      }
      throw ValidationError("\(name): out of range; accepted: from \(ends[0]) to \(ends[1])")
    }
    let conflicts: [(Bool, String)] = [
      ([!sizes.isEmpty, imix, pcap != nil].count(where: \.self) > 1, "--size, --imix and --pcap"),
      (pcap != nil && flows != nil, "--pcap and --flows"),
      (toMac != nil && gateway != nil, "--to-mac and --gateway"),
      (oneWay && lossMax != nil, "--one-way and --loss-max"),
      (search && oneWay, "--search and --one-way"),
      (search && count != nil, "--search and --count"),
      (search && lossMax != nil, "--search and --loss-max"),
    ]
    for (exists, names) in conflicts where exists {
      throw ValidationError("Give only one of \(names).")
    }
    guard search || (rounds == nil && results.html == nil) else {
      throw ValidationError("--rounds and --html need --search.")
    }
  }

  func run() throws {
    let runner = ScenarioRunner(name: "send", needsRoot: true, results: results)
    guard search else { return try runner.perform(sendOnce) }
    let plan = ScenarioPlan(
      sizes: imix || pcap != nil || sizes.count > 1 ? [] : [sizes.first ?? 64], entries: [],
      against: [], pairs: rounds ?? 5, seconds: seconds ?? 1)
    try runner.run { run, report in
      let found = try sender(in: run)
        .search(plan, flows: Int(flows?.value ?? 1), rateMax: rate?.value, in: run)
      report.measures = found.measures
      guard found.isBySender else { return }
      report.caveats = ["Nothing was lost at the sender's highest rate: the path may carry more."]
    }
  }

  private func sender(in run: ScenarioRun) throws -> TrafficSender {
    try load.check()
    let taken = try TesterPort(port, usual: TesterPort.defaultSender, in: run)
    run.report("sending by \(taken.title)")
    return try TrafficSender(taken, to: try target(), load: load, in: run)
  }

  private func sendOnce(in run: ScenarioRun) throws {
    let sender: TrafficSender = try sender(in: run)
    var order = TrafficSender.RunParameters(
      rate: rate?.value, count: count.map { UInt64($0.value) }, seconds: seconds,
      flows: Int(flows?.value ?? 1))
    if count == nil, seconds == nil {
      if pcap == nil { order.seconds = 5 } else { order.count = UInt64(sender.frameCount) }
    }
    let account: RunFrameCounts = try sender.send(order, showsProgress: true)
    if results.json != "-" { print(account.text(verb: "sent to")) }
    try TesterReport(sender.port, runs: [account]).write(json: results.json)
    if let void = account.void { throw ScenarioError(.failed, "the run is void: \(void)") }
    guard !run.interruption.isRequested else { throw ScenarioError(.interrupted, "interrupted") }
    let missing: UInt64 = account.frames - (account.arrived ?? account.frames)
    if let lossMax, Double(missing) > Double(account.frames) * lossMax / 100 {
      throw ScenarioError(.failed, "\(missing) frames have not arrived, more than \(lossMax) %")
    }
  }
}

/// A number that may end in k, M or G.
struct Quantity: Equatable, ExpressibleByArgument {
  let value: Double

  init?(argument: String) {
    let factor: Double? = ["k": 1e3, "K": 1e3, "M": 1e6, "G": 1e9][argument.suffix(1)]
    guard let number = Double(argument.dropLast(factor == nil ? 0 : 1)) else { return nil }
    value = (number * (factor ?? 1)).rounded()
  }
}
