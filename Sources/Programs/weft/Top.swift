// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ControlClient
import ReportText
import Reports

/// `weft top`.
struct Top: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Show ports, peers and drops as they are, again and again.",
    discussion: """
      The busiest ports come first, and peers that are not connected. IN is what weftd gets from a \
      port, LOST what the kernel dropped there. q or Ctrl-C ends it. It goes on through a restart \
      of weftd. Without a terminal it prints one view after the other.

      EXAMPLES
        weft top
        weft top --seconds 10 -n 1 > view.txt

      EXIT CODES
        0     shown
        1     weftd failed
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @Option(help: "The time between two views, 0.1 to 3600.")
  var seconds: Double = 1

  @Option(name: [.customShort("n"), .long], help: "End after so many views.")
  var count: Int?

  @OptionGroup var daemon: SocketOptions

  func validate() throws {
    guard 0.1...3600 ~= seconds, count ?? 1 > 0 else {
      throw ValidationError("give 0.1 to 3600 seconds, and a count of at least 1")
    }
  }

  func run() throws {
    var before = try daemon.call(API.status)
    var lookedAt = ContinuousClock.now
    let client = ControlClient(socketPath: daemon.client.socketPath, timeout: .seconds(3))
    let screen = Screen(isWanted: count == nil)
    for _ in 0..<(count ?? .max) {
      guard screen.wait(milliseconds: Int32(seconds * 1000)) else { return }
      do {
        let status = try client.call(API.status)
        let view = LiveView(
          from: before, to: status, seconds: lookedAt.duration(to: .now) / .seconds(1))
        (before, lookedAt) = (status, .now)
        let connections = status.mesh == nil ? [] : try client.call(API.listConnections)
        screen.show(
          view.lines(try client.call(API.listAttachments), connections, height: screen.height))
      } catch {
        screen.show(["weft: \(error)"])
      }
    }
  }
}
