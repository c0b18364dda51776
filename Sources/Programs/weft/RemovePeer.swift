// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ControlClient
import Reports

/// `weft rmpeer`.
struct RemovePeer: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "rmpeer",
    abstract: "Take over the addresses of hosts that are gone for good.",
    usage: "weft rmpeer [--socket <path>] <peer> ...",
    discussion: """
      Addresses of a host that is gone are given out by nobody. This has weftd give them out. Do \
      so on one host only, and never for a host that comes back: both would give out the same. \
      'weft status ipam' lists hosts and says which are unreachable.

      EXAMPLES
        weft rmpeer host-b
        weft rmpeer 02:00:00:00:00:0b host-c

      EXIT CODES
        0     all were taken over
        1     weftd refused one, or failed; the others were taken over
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @Argument(help: ArgumentHelp("Hosts by their name in the mesh or nickname.", valueName: "peer"))
  var peers: [String]

  @OptionGroup var daemon: SocketOptions

  func validate() throws {
    guard !peers.contains("") else { throw ValidationError("a peer has no name: give one") }
  }

  func run() throws {
    var isDone = true
    for peer in peers {
      do {
        let report = try daemon.ask { client throws(ControlClientError) in
          try client.takeOver(peer)
        }
        print("\(report.count) IPs taken over from \(peer)")
      } catch let code as ExitCode where code == .failure {
        isDone = false
      }
    }
    if !isDone { throw ExitCode.failure }
  }
}
