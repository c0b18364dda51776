// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import ArgumentParser
import Flows
import FoundationEssentials
import Inet
import Queries

struct CaptureCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "capture",
    abstract: "Capture traffic as pcapng, for Wireshark, tshark or tcpdump.",
    usage: """
      weft capture [--port <name>] [--peer <name>] [-w <file>] [-c <count>]
        [-s <bytes>] [--seconds <n>] [--host <name>] [--socket <path>]
        [<container> ...] [<filter> ...]
      """,
    discussion: """
      Captures frames on any type of port, from the workers and the kernel fast path, decrypted \
      and without outer headers. Capturing does not change a frame's path. Each frame records its \
      port or peer (as the interface) and its direction; a dropped frame has the drop reason as a \
      comment.

      By default, every frame is captured once, on ingress. With containers, --port or --peer, \
      both ingress and egress of those are captured. Only one capture can run at a time.

      A container on another host is captured there, if that host's configuration has \
      api.peer_access = "capture". The capture survives a minute without contact to that host.

      EXAMPLES
        weft capture web -w web.pcapng
        weft capture --peer host-b tcp port 5432 | tcpdump -n -r -
        weft capture | tshark -r - -Y frame.comment -T fields -e ip.src -e frame.comment

      EXIT CODES
        0     the capture finished or was interrupted
        1     weftd rejected the request or failed, or the file cannot be written
        64    usage error or invalid filter
        69    weftd is not responding
        77    permission denied on weftd's socket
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
    help: ArgumentHelp("The output file, or - for standard output.", valueName: "file"))
  var file: String = "-"

  @Option(name: .shortAndLong, help: "Stop after this many frames.")
  var count: Int?

  @Option(
    name: [.customShort("s"), .long],
    help: ArgumentHelp("Truncate each frame to this length.", valueName: "bytes"))
  var snapLength: Int?

  @Option(help: ArgumentHelp("Stop after this many seconds.", valueName: "n"))
  var seconds: UInt32?

  @Option(
    help: ArgumentHelp("Capture on this host (default: the host of --port).", valueName: "name"))
  var host: String?

  @OptionGroup var daemon: DaemonSocketOptions

  @Argument(help: "Containers, as for --port, then a filter in tcpdump syntax; see pcap-filter(7).")
  var filter: [String] = []

  /// Splits the arguments. Words that form a valid filter are never taken for containers.
  private func containersAndFilter() throws(RequestValidationError) -> ([String], [[UInt32]]?) {
    for (index, word) in filter.enumerated() {
      do {
        let text: String = filter[index...].joined(separator: " ")
        return (Array(filter[..<index]), try PcapFilter.compile(text))
      } catch {
        if isContainer(word) { continue }
        guard !word.contains(" "), (try? PcapFilter.compile(word)) == nil else { throw error }
        ContainerHints.show([word], daemon)
        throw RequestValidationError(
          "there is no container '\(word)', and \(error.message)",
          accepted: "a container, --port INTERFACE, --peer HOST, or a filter as in pcap-filter(7)")
      }
    }
    return (filter, nil)
  }

  private func isContainer(_ word: String) -> Bool {
    !ContainerIndex(daemon.client).containers(called: word).isEmpty
      || daemon.client.locate(word).contains { $0.kind == .container }
  }

  private func request() throws -> CaptureRequest {
    var request = CaptureRequest()
    (request.ports, request.peers, request.count) = (port, peer, count)
    // As in tcpdump, 0 means no limit.
    request.snapLength = snapLength == 0 ? nil : snapLength
    try ArgumentParsers.check { () throws(RequestValidationError) in
      let (containers, program): ([String], [[UInt32]]?) = try containersAndFilter()
      request.ports += containers
      if let program { request.filter = program }
      try request.check()
    }
    return request
  }

  /// Starts the capture, on another host if that host has all the ports.
  private func start(
    _ request: CaptureRequest, on client: HostClient
  ) throws(APIClientError) -> (report: CaptureReport, host: String?) {
    do { return (try client.call(API.startCapture, request), host) } catch {
      guard case .refused = error, host == nil else { throw error }
      let places: [LocationReport] = request.ports.flatMap { client.daemon.locate($0) }.filter {
        $0.kind == .container
      }
      guard let other: PeerName = places.first(where: { !$0.local })?.host else { throw error }
      guard places.allSatisfy({ $0.host == other }) else {
        throw .refused(
          status: 400,
          ErrorReport(
            error: "the containers are on several hosts", accepted: "--host, and that host's ports")
        )
      }
      let remote = HostClient(daemon: client.daemon, host: "\(other)")
      return (try remote.call(API.startCapture, request), remote.host)
    }
  }

  func run() throws {
    let request: CaptureRequest = try request()
    guard file != "-" || !StandardOutput.isTerminal else {
      throw ValidationError(
        "cannot write pcapng to a terminal: use -w FILE, or add | tcpdump -n -r -")
    }
    let interruption = SignalBlocker()
    let started: (report: CaptureReport, host: String?) = try daemon.withHost(host) {
      client throws(APIClientError) in
      try start(request, on: client)
    }
    var report: CaptureReport = started.report
    // Open only after the capture starts, so that an error does not truncate an existing file.
    var output = CaptureOutput(file)
    if output.isOpen { StandardError.write("weft: capturing") }
    let end: ContinuousClock.Instant = .now + .seconds(seconds ?? .max)
    var isStopped: Bool = false
    var received: UInt64 = 0
    // weftd discards a capture that is not fetched for a minute.
    let client = HostClient(daemon: daemon.client, host: started.host) { silence in
      silence < .seconds(60) && !interruption.hasCome
    }
    do throws(APIClientError) {
      while !report.ended {
        if !isStopped, interruption.hasCome || !output.isOpen || .now >= end {
          (report, isStopped) = (try client.call(API.stopCapture, report.id), true)
        }
        let offset: UInt64? = started.host == nil ? nil : received
        let bytes: Data = try client.call(API.capturedFrames, (report.id, offset))
        output.write(bytes)
        received += UInt64(bytes.count)
        if bytes.isEmpty { report = try client.call(API.capture, report.id) }
      }
    } catch {
      throw ErrorReporter.exit(error)
    }
    if let problem = output.problem { throw LaunchFailure(problem) }
    let advice: String = report.lost == 0 ? "" : "; add a filter, or truncate frames with -s"
    StandardError.write("weft: \(report.frames) frames captured, \(report.lost) lost\(advice)")
  }
}
