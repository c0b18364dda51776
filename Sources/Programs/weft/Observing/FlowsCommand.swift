// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ControlClient
import Flows
import FoundationEssentials
import Glibc
import Reports

/// Which flows somebody means.
struct FlowConditions: ParsableArguments {
  @Option(
    help: ArgumentHelp(
      "Only those of this container, pod, host or service.",
      discussion: "A name may end with *; an address or a subnet will do, too."))
  var name: [String] = []

  @Option(help: ArgumentHelp("Only those that it has opened.", valueName: "name"))
  var from: [String] = []

  @Option(help: ArgumentHelp("Only those that go to it.", valueName: "name"))
  var to: [String] = []

  @Option(help: ArgumentHelp("Only those of which one end has this label.", valueName: "key=value"))
  var label: [String] = []

  @Option(help: "Only those to this port of a server or service: 80, 53/udp, icmp.")
  var port: [String] = []

  @Option(help: "Only those that are forwarded, refused, dropped, or would-refuse.")
  var verdict: [String] = []

  /// As the API takes them.
  var parameters: [(name: String, value: String)] {
    let all: [(String, [String])] = [
      ("name", name), ("from", from), ("to", to), ("label", label), ("port", port),
      ("verdict", verdict),
    ]
    return all.flatMap { key, values in values.map { (name: key, value: $0) } }
  }
}

/// `weft flows`.
struct FlowsCommand: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "flows", abstract: "Show the connections of this host: who talks to whom.",
    usage: """
      weft flows [--follow | --summary] [-n <count>] [--name <name>] [--from <name>]
        [--to <name>] [--label <key=value>] [--port <port>] [--verdict <verdict>]
        [--socket <path>] [--json]
      weft flows --stop
      """,
    discussion: """
      Prints the last connections that have an end on this host, whether workers or the kernel \
      carried them. They are recorded for an hour after each use of this command, or all the time \
      with flows.enabled in weftd's file. FRAMES and BYTES are the client's and the server's.

      Each option that chooses may be given several times: a flow has to have all labels, and one \
      of the values of each other option.

      EXAMPLES
        weft flows --name db
        weft flows --follow --verdict refused --verdict dropped
        weft flows --summary --label app=web
        weft flows --follow --json | jq 'select(.ended) | .server.name'

      EXIT CODES
        0     printed, also if there is no flow
        1     weftd refused or failed
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @Flag(name: .shortAndLong, help: "Print those that come from now on, until interrupted.")
  var follow: Bool = false

  @Flag(help: "Print one line for all connections between two ends and to one port.")
  var summary: Bool = false

  @Option(
    name: [.customShort("n"), .customLong("count")],
    help: ArgumentHelp("Lines at most; else 50, and of a summary all.", valueName: "count"))
  var count: Int?

  @OptionGroup var conditions: FlowConditions

  @Flag(help: "End the recording that a command has begun, and forget what it has seen.")
  var stop: Bool = false

  @OptionGroup var daemon: SocketOptions

  @Flag(help: "Print a line of JSON for each.")
  var json: Bool = false

  private var parameters: [(name: String, value: String)] {
    let usual: Int = summary ? FlowQuery.countMax : follow ? 2048 : 50
    return conditions.parameters + [("count", String(count ?? usual))]
  }

  func validate() throws {
    guard [follow, summary, stop].count(where: \.self) <= 1 else {
      throw ValidationError("give only one of --follow, --summary and --stop")
    }
    try Reading.check { () throws(RequestError) in try FlowQuery(FormParameters(parameters)) }
  }

  func run() throws {
    guard !stop else { return try stopRecording() }
    let start: FlowPage = try daemon.call(API.startRecording)
    if follow { return try follow(from: start) }
    if start.recordingSeconds == 0 {
      StandardError.write("weft: connections are recorded from now on; these are the first")
      sleep(2)
    }
    let page: FlowPage = try daemon.call(
      summary ? API.summarizeFlows : API.listFlows, FormParameters(parameters))
    var text: FlowText = FlowText(isSummary: summary)
    try show(page.flows, &text)
    Self.warn(missing: page.lost + page.missed)
  }

  private func stopRecording() throws {
    let page: FlowPage = try daemon.call(API.stopRecording)
    guard page.recordingSeconds != nil else { return }
    StandardError.write(
      "weft: still recording, for [flows] in the file or a policy that only reports")
  }

  private func follow(from start: FlowPage) throws {
    var (last, text): (FlowPage, FlowText) = (start, FlowText(isSummary: false))
    var left: Int = count ?? .max
    while left > 0 {
      let page: FlowPage = try daemon.ask { client throws(ControlClientError) in
        _ = try client.call(API.startRecording)
        return try client.call(
          API.listFlows, FormParameters(parameters + [("after", String(last.next))]))
      }
      Self.warn(missing: page.missed + page.lost - min(page.lost, last.lost))
      try show(Array(page.flows.prefix(left)), &text)
      (last, left) = (page, left - page.flows.count)
      StandardOutput.flush()
      StandardOutput.endIfAbandoned()
    }
  }

  private func show(_ flows: [FlowReport], _ text: inout FlowText) throws {
    guard json else { return print(text.text(of: flows), terminator: "") }
    for flow in flows { print(String(decoding: try JSONForm.compact(flow), as: UTF8.self)) }
  }

  /// Says that what is printed is not all.
  static func warn(missing count: UInt64) {
    guard count > 0 else { return }
    StandardError.write("weft: \(count) connections are missing, as there was no room for them")
  }
}
