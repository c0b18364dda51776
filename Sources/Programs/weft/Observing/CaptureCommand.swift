// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ControlClient
import Flows
import FoundationEssentials
import Reports

/// `weft capture`.
struct CaptureCommand: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "capture", abstract: "Write frames as pcapng, for Wireshark, tshark or tcpdump.",
    usage: """
      weft capture [--port <name>] [--peer <name>] [-w <file>] [-c <count>]
        [-s <bytes>] [--seconds <n>] [--socket <path>] [<filter> ...]
      """,
    discussion: """
      Captures what workers and the kernel carry, on every kind of port, in clear and without \
      outer headers. No frame takes another way for it. Each has its port or peer as interface, \
      and its direction; one that was dropped has the reason as a comment.

      Without --port or --peer each frame of the host is there once, as it came in. With them \
      frames are there as they came in at those and as they left. One capture runs at a time.

      EXAMPLES
        weft capture --port web -w web.pcapng
        weft capture --peer host-b tcp port 5432 | tcpdump -n -r -
        weft capture | tshark -r - -Y frame.comment -T fields -e ip.src -e frame.comment

      EXIT CODES
        0     it has ended as asked, or was interrupted
        1     weftd refused or failed, or the file cannot be written
        64    the command line or the filter is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @Option(
    help: ArgumentHelp(
      "A container by name, address or pod, or an interface; weft0 is the host itself.",
      valueName: "name"))
  var port: [String] = []

  @Option(help: ArgumentHelp("A peer by name or nickname, or a VXLAN endpoint.", valueName: "name"))
  var peer: [String] = []

  @Option(
    name: [.customShort("w"), .customLong("write")],
    help: ArgumentHelp("The file; - is standard output.", valueName: "file"))
  var file: String = "-"

  @Option(name: .shortAndLong, help: "End after so many frames.")
  var count: Int?

  @Option(
    name: [.customShort("s"), .long],
    help: ArgumentHelp("Keep only the beginning of each frame.", valueName: "bytes"))
  var snapLength: Int?

  @Option(help: ArgumentHelp("End after so long.", valueName: "n"))
  var seconds: UInt32?

  @OptionGroup var daemon: SocketOptions

  @Argument(help: "Which frames, in the words of tcpdump (pcap-filter(7)).")
  var filter: [String] = []

  private func request() throws -> CaptureRequest {
    var request: CaptureRequest = CaptureRequest()
    (request.ports, request.peers, request.count) = (port, peer, count)
    // As for tcpdump.
    request.snapLength = snapLength == 0 ? nil : snapLength
    try Reading.check { () throws(RequestError) in
      if !filter.isEmpty { request.filter = try PcapFilter.compile(filter.joined(separator: " ")) }
      try request.check()
    }
    return request
  }

  func run() throws {
    let request: CaptureRequest = try request()
    guard file != "-" || !CaptureOutput.isTerminal else {
      throw ValidationError("pcapng is not for a terminal: give -w FILE, or add | tcpdump -n -r -")
    }
    let interruption: Interruption = Interruption()
    var report: CaptureReport = try daemon.call(API.startCapture, request)
    // Only now, so that a refusal leaves an earlier file alone.
    var output: CaptureOutput = CaptureOutput(file)
    if output.isOpen { StandardError.write("weft: capturing") }
    let end: ContinuousClock.Instant = .now + .seconds(seconds ?? .max)
    var isStopped: Bool = false
    while !report.ended {
      try daemon.ask { client throws(ControlClientError) in
        if !isStopped, interruption.hasCome || !output.isOpen || .now >= end {
          (report, isStopped) = (try client.call(API.stopCapture, report.id), true)
        }
        let bytes: Data = try client.call(API.capturedFrames, report.id)
        output.write(bytes)
        if bytes.isEmpty { report = try client.call(API.capture, report.id) }
      }
    }
    if let problem = output.problem {
      StandardError.write("weft: \(problem)")
      throw ExitCode.failure
    }
    let advice: String = report.lost == 0 ? "" : "; choose fewer by a filter, or cut them by -s"
    StandardError.write("weft: \(report.frames) frames captured, \(report.lost) lost\(advice)")
  }
}
