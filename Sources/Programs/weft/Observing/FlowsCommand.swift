// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import ArgumentParser
import Flows
import FoundationEssentials
import Glibc

/// The filter options of `weft flows`.
struct FlowFilterOptions: ParsableArguments {
  @Option(
    help: ArgumentHelp(
      "Only flows of this container, pod, host or service.",
      discussion: "Also accepts a name prefix ending in *, an address or a subnet."))
  var name: [String] = []

  @Option(help: ArgumentHelp("Only flows from this client.", valueName: "name"))
  var from: [String] = []

  @Option(help: ArgumentHelp("Only flows to this server.", valueName: "name"))
  var to: [String] = []

  @Option(help: ArgumentHelp("Only flows with this label at either end.", valueName: "key=value"))
  var label: [String] = []

  @Option(help: "Only flows to this server or service port: 80, 53/udp, icmp.")
  var port: [String] = []

  @Option(help: "Only flows with this verdict: forwarded, refused, dropped or would-refuse.")
  var verdict: [String] = []

  /// The filters as API query parameters.
  var parameters: [(name: String, value: String)] {
    let all: [(String, [String])] = [
      ("name", name), ("from", from), ("to", to), ("label", label), ("port", port),
      ("verdict", verdict),
    ]
    return all.flatMap { key, values in values.map { (name: key, value: $0) } }
  }
}

struct FlowsCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "flows", abstract: "Show the network flows of this host or the cluster.",
    usage: """
      weft flows [--follow | --summary] [-n <count>] [--name <name>] [--from <name>]
        [--to <name>] [--label <key=value>] [--port <port>] [--verdict <verdict>]
        [--all-hosts | --host <name>] [--socket <path>] [--json]
      weft flows --stop
      """,
    discussion: """
      Prints recent connections with an endpoint on this host, from the workers and the kernel \
      fast path. Flows are recorded for an hour after each use of this command, or permanently if \
      flows.enabled is set. FRAMES and BYTES show the client's and the server's counts.

      With --all-hosts, the records of both ends are merged, so each connection appears once. \
      --follow then prints a connection again only if its outcome changes, or with --json when it \
      ends.

      Filter options are repeatable: a flow must match every label, and at least one value of each \
      other option.

      EXAMPLES
        weft flows --name db
        weft flows --follow --verdict refused --verdict dropped
        weft flows --follow --all-hosts
        weft flows --summary --label app=web
        weft flows --follow --json | jq 'select(.ended) | .server.name'

      EXIT CODES
        0     success, even if no flow matched
        1     weftd rejected the request or failed
        3     a host did not answer and is missing from the output
      \(ExitCodeHelp.commonLines)
      """)

  @Flag(name: .shortAndLong, help: "Stream new flows until interrupted.")
  var follow: Bool = false

  @Flag(help: "Aggregate flows by client, server and port.")
  var summary: Bool = false

  @Option(
    name: [.customShort("n"), .customLong("count")],
    help: ArgumentHelp(
      "Maximum number of lines (default: 50, or all with --summary).", valueName: "count"))
  var count: Int?

  @OptionGroup var conditions: FlowFilterOptions

  @Flag(help: "Stop on-demand recording and discard the recorded flows.")
  var stop: Bool = false

  @OptionGroup var hosts: HostSelection

  @OptionGroup var daemon: DaemonSocketOptions

  @Flag(help: "Print one JSON object per line.")
  var json: Bool = false

  private var parameters: [(name: String, value: String)] {
    let usual: Int = summary ? FlowQuery.countMax : follow ? 2048 : 50
    return conditions.parameters + [("count", String(count ?? usual))]
  }

  func validate() throws {
    guard [follow, summary, stop].count(where: \.self) <= 1 else {
      throw ValidationError("give only one of --follow, --summary and --stop")
    }
    if stop, !hosts.isLocal { throw ValidationError("--stop works only on this host") }
    try ArgumentParsers.check { () throws(RequestValidationError) in
      try FlowQuery(FormParameters(parameters))
    }
  }

  func run() throws {
    guard !stop else { return try stopRecording() }
    guard hosts.isLocal else { return follow ? try followCluster() : try listCluster() }
    let start: FlowQueryResponse = try daemon.call(API.startRecording)
    if follow { return try track(from: start) }
    if start.recordingSeconds == 0 {
      StandardError.write(
        "weft: flow recording has just started; earlier connections are not shown")
      sleep(2)
    }
    let page: FlowQueryResponse = try daemon.call(
      summary ? API.summarizeFlows : API.listFlows, FormParameters(parameters))
    var text = FlowFormatter(isSummary: summary)
    try show(page.flows, &text)
    Self.warn(missing: page.lost + page.missed)
    Self.warn(of: page)
  }

  private func stopRecording() throws {
    let page: FlowQueryResponse = try daemon.call(API.stopRecording)
    guard page.recordingSeconds != nil else { return }
    StandardError.write(
      "weft: still recording, because of [flows] in the configuration or a report-only policy")
  }

  private func track(from start: FlowQueryResponse) throws {
    var (last, text): (FlowQueryResponse, FlowFormatter) = (start, FlowFormatter(isSummary: false))
    Self.warn(of: start)
    var left: Int = count ?? .max
    while left > 0 {
      _ = try daemon.call(API.startRecording)
      let page: FlowQueryResponse = try daemon.call(
        API.listFlows, FormParameters(parameters + [("after", String(last.next))]))
      Self.warn(missing: page.missed + page.lost - min(page.lost, last.lost))
      if last.warning == nil { Self.warn(of: page) }
      try show(Array(page.flows.prefix(left)), &text)
      (last, left) = (page, left - page.flows.count)
      StandardOutput.flush()
      StandardOutput.exitIfPipeClosed()
    }
  }

  private func listCluster() throws {
    let found = try ClusterFlows(
      summary ? API.summarizeFlows : API.listFlows, FormParameters(parameters), hosts: hosts.names,
      daemon: daemon)
    let flows: ArraySlice<FlowReport> =
      summary ? found.summary.prefix(count ?? .max) : found.connections.suffix(count ?? 50)
    var text = FlowFormatter(isSummary: summary, showsAllHosts: true)
    try show(Array(flows), &text)
    guard found.isComplete else { throw HostSelection.incomplete }
  }

  private func followCluster() throws {
    var follower = try ClusterFlowFollower(
      FormParameters(conditions.parameters + [("count", "1024")]), hosts: hosts.names,
      daemon: daemon)
    var text = FlowFormatter(isSummary: false, showsAllHosts: true)
    var left: Int = count ?? .max
    while left > 0 {
      let flows: [FlowReport] = try follower.next().filter { json || $0.isNews }.map(\.flow)
      try show(Array(flows.prefix(left)), &text)
      left -= flows.count
      StandardOutput.flush()
      StandardOutput.exitIfPipeClosed()
    }
  }

  private func show(_ flows: [FlowReport], _ text: inout FlowFormatter) throws {
    guard json else { return print(text.text(of: flows), terminator: "") }
    for flow in flows { print(String(decoding: try JSONCoding.compact(flow), as: UTF8.self)) }
  }

  /// Passes the daemon's warning on, if there is one.
  static func warn(of page: FlowQueryResponse, from host: String? = nil) {
    guard let warning: String = page.warning else { return }
    let place: String = host.map { "\($0): " } ?? ""
    StandardError.write(TerminalSanitiser.line("weft: \(place)\(warning)"))
  }

  /// Warns that the output is incomplete, if `count` is non-zero.
  static func warn(missing count: UInt64) {
    guard count > 0 else { return }
    StandardError.write("weft: \(count) connections are missing because a table or log was full")
  }
}
