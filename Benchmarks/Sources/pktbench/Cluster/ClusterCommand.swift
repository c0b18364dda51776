// SPDX-License-Identifier: Apache-2.0

import APICore
import ArgumentParser
import HostAPI
import Inet
import TOML
import Workloads

/// `pktbench cluster`: what containers get between two hosts of a running cluster.
struct ClusterCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "cluster",
    abstract: "Measure TCP between two hosts of your cluster, and name its limit.",
    discussion: """
      Each end attaches a temporary container to its host's weftd. The streams fill the path, so \
      other traffic between the hosts slows down meanwhile. Policies must allow the TCP ports \
      \(ClusterRequest.port) and \(ClusterRequest.streamPort) of the serving container.

      EXAMPLE
        host-b$ pktbench cluster --serve      prints its container's address
        host-a$ pktbench cluster 10.32.0.7

      METHOD
        CUBIC streams run out to the serving host, and then in from it. After 2 s, in which \
      workers start, each second is a round. Another connection between the same containers times \
      up to 100 round trips a second. The limit is the first of these that either host shows:

        card       an interface runs at 90 % of its speed, or frames wait 1 ms to be sent
        worker     a worker is 85 % busy, or 35 % while streams wait 2 ms for it
        processor  a thread of the streams runs or waits for a core 90 % of the time
        path       none of those: the network between the hosts, or a relay

      \(ExitStatus.help)
      """)

  @Argument(help: ArgumentHelp("The address that --serve has printed.", valueName: "server"))
  var server: String?

  @Flag(help: "Be the other end, for one client at a time, until Ctrl-C.")
  var serve: Bool = false

  @Flag(help: "With --serve: exit after the first client.")
  var once: Bool = false

  @Option(
    parsing: .upToNextOption,
    help: ArgumentHelp("Stream counts to measure, up to 256 (default: 1 32).", valueName: "count"))
  var streams: [Int] = []

  @Option(
    help: ArgumentHelp(
      "Duration for each count and direction, up to 100 (default: 5).", valueName: "seconds"))
  var seconds: Int?

  @Option(
    help: ArgumentHelp(
      "This container's address or subnet, as for weft attach (default: net:default).",
      valueName: "address"))
  var address: String?

  @Option(
    name: .customLong("label"),
    help: ArgumentHelp("A label of this container, for policies.", valueName: "key=value"))
  var labels: [String] = []

  @Option(
    help: ArgumentHelp(
      "weftd's socket (default: WEFT_SOCKET, or the standard path).", valueName: "path"))
  var socket: String?

  @OptionGroup(title: "Results") var results: ResultOptions

  func validate() throws {
    let hasClientOptions: Bool =
      !streams.isEmpty || seconds != nil || results.json != nil || results.html != nil
    let rules: [(holds: Bool, message: String)] = [
      (serve == (server == nil), "Give either --serve, or the address that --serve has printed."),
      (serve || !once, "--once needs --serve."),
      (!serve || !hasClientOptions, "--streams, --seconds, --json and --html are for the client."),
      (
        streams.allSatisfy(ClusterRequest.streamCounts.contains),
        "--streams: out of range; accepted: from 1 to 256"
      ),
      (Set(streams).count == streams.count, "--streams: a number is given twice"),
      ((1...100).contains(seconds ?? 1), "--seconds: out of range; accepted: from 1 to 100"),
    ]
    if let broken = rules.first(where: { !$0.holds }) { throw ValidationError(broken.message) }
    _ = (try option("<server>", address: server), try attachRequest())
  }

  func run() throws {
    let runner = ScenarioRunner(name: "cluster", needsRoot: true, results: results)
    guard let target = try option("<server>", address: server) else {
      return try runner.perform { run in
        let container = try ClusterContainer(attachRequest(), socket: socket, in: run)
        try ClusterServer(container: container, run: run).serve(isOnce: once)
      }
    }
    try runner.run { run, report in
      let container = try ClusterContainer(attachRequest(), socket: socket, in: run)
      let client = try ClusterClient(container, server: target, in: run)
      report.measures = try client.measure(
        streams: streams.isEmpty ? [1, 32] : streams, rounds: seconds ?? 5)
      report.caveats = [try client.route()]
    }
  }

  private func attachRequest() throws -> AttachRequest {
    var request = AttachRequest(names: [])
    if let address {
      guard let parsed = AddressArgument(address) else {
        throw ValidationError(
          "--address: cannot read \(SafeQuoting.text(address)); accepted: "
            + AddressArgument.accepted)
      }
      request.addresses = [parsed]
    }
    let pairs: [(String, String)] = try labels.map { label in
      guard let match = label.wholeMatch(of: /([^=]+)=(.*)/) else {
        throw ValidationError("--label: cannot read \(SafeQuoting.text(label)); accepted: app=web")
      }
      return (String(match.1), String(match.2))
    }
    if !pairs.isEmpty { request.labels = Dictionary(pairs) { $1 } }
    return request
  }
}
