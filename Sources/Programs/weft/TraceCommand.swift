// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Inet
import StatusAPI

struct TraceCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "trace",
    abstract: "Trace frames through the data plane.",
    usage: """
      weft trace [-n <count>] [--port <name>] [--mac <mac>] [--seconds <n>]
        [--socket <path>] [--json]
      """,
    discussion: """
      Prints the decision of each data plane stage for the next frames that this host receives, \
      until the count or the timeout is reached. Frames are not held or modified. Only one trace \
      can run at a time. A trace suspends the kernel fast path of the whole host.

      A frame's first line shows the worker, the time since the trace started, the received length \
      and the ingress port. One line follows for each stage it reached:

        open         the outer headers of a frame from another host
        parse        source, destination and protocol
        learn        whether the source matches the MAC table
        look up      the destination's location; multicast and unknown unicast are flooded
        encapsulate  the remote endpoint and the encapsulated length
        sent         the egress port
        flooded      the number of recipients, and any lost copies
        dropped      the reason, with its 'weft status -v' identifier in brackets

      A frame that does not appear never reached a worker: see KERNEL DROPS in 'weft status -v'.

      EXAMPLES
        weft trace
        weft trace -n 100 --port eth0 --seconds 60
        weft trace --port c1 --mac 02:00:00:00:00:0a
        weft trace --json | jq '.frames[] | select(.end == "dropped") | .drop_reason'

      EXIT CODES
        0     success, even if no frame arrived
        1     weftd rejected the request (another trace is running, for example) or failed
      \(ExitCodeHelp.commonLines)
      """)

  @Option(
    name: [.customShort("n"), .customLong("count")],
    help: ArgumentHelp("Number of frames to trace, 1 to 1000.", valueName: "count"))
  var count = 10

  @Option(
    help: ArgumentHelp(
      "Only frames received on this port.",
      discussion: "An interface as in 'weft status -v', or a container's name or ID.",
      valueName: "name"))
  var port: String?

  @Option(
    help: ArgumentHelp(
      "Only frames from or to this MAC address (the inner one, if encapsulated).",
      valueName: "mac"), transform: ArgumentParsers.mac)
  var mac: MACAddress?

  @Option(help: ArgumentHelp("The timeout in seconds, 1 to 60.", valueName: "n"))
  var seconds = TraceRequest.defaultSeconds

  @OptionGroup var connection: APIClientOptions

  private var request: TraceRequest {
    TraceRequest(count: count, port: port, mac: mac, seconds: seconds)
  }

  func validate() throws {
    try ArgumentParsers.check(request.validated)
  }

  func run() throws {
    try connection.show(
      API.trace, request,
      as: { report in
        let hint: String =
          """
          --port matches frames that a container sends; to see what it receives, trace the sender

          """
        return TextReport.text(report, names: .ofInterfaces(connection.daemon.client))
          + (report.frames.isEmpty && request.port != nil ? hint : "")
      })
  }
}
