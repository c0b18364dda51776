// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import HostAPI
import MeshAPI
import StatusAPI

struct TopCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "top",
    abstract: "Show a live view of ports, peers and drops.",
    discussion: """
      The busiest ports and disconnected peers are listed first. IN is traffic received from a \
      port; LOST is what the kernel dropped there. Press q or Ctrl-C to quit. The view survives a \
      weftd restart. Without a terminal, updates are printed one after another.

      EXAMPLES
        weft top
        weft top --seconds 10 -n 1 > view.txt

      \(ExitCodeHelp.section(failure: "weftd failed"))
      """)

  @Option(help: "The refresh interval in seconds, 0.1 to 3600.")
  var seconds: Double = 1

  @Option(name: [.customShort("n"), .long], help: "Exit after this many updates.")
  var count: Int?

  @OptionGroup var daemon: DaemonSocketOptions

  func validate() throws {
    guard 0.1...3600 ~= seconds, count ?? 1 > 0 else {
      throw ValidationError("give 0.1 to 3600 seconds, and a count of at least 1")
    }
  }

  func run() throws {
    var before = try daemon.call(API.status)
    var checkedAt = ContinuousClock.now
    let client = APIClient(socketPath: daemon.client.socketPath, timeout: .seconds(3))
    let screen = TerminalScreen(isWanted: count == nil)
    for _ in 0..<(count ?? .max) {
      guard screen.wait(milliseconds: Int32(seconds * 1000)) else { return }
      do {
        let status = try client.call(API.status)
        let view = TopScreen(
          from: before, to: status, seconds: checkedAt.duration(to: .now) / .seconds(1))
        (before, checkedAt) = (status, .now)
        let connections = status.mesh == nil ? [] : try client.call(API.listConnections)
        screen.show(
          view.lines(try client.call(API.listAttachments), connections, height: screen.height))
      } catch {
        screen.show(["weft: \(error)"])
      }
    }
  }
}
