// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import IPAMAPI
import MeshAPI

struct ConnectCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "connect",
    abstract: "Connect this host to other peers.",
    usage: "weft connect [--replace] [--socket <path>] <peer> ...",
    discussion: """
      Adds the peers to weftd's connection targets. weftd retries unreachable targets, and \
      discovers further peers through connected ones. The command returns immediately; check the \
      result with 'weft status connections'.

      The change persists until mesh.peers is changed in the configuration.

      EXAMPLES
        weft connect host-b
        weft connect 192.0.2.2 192.0.2.3:6784
        weft connect --replace host-c

      \(ExitCodeHelp.meshSection)
      """)

  @Flag(help: "Replace the current targets instead of adding to them.")
  var replace = false

  @Argument(
    help: ArgumentHelp(
      "Peers as host[:port]; the port defaults to this host's mesh port.",
      valueName: "peer"))
  var peers: [String]

  @OptionGroup var daemon: DaemonSocketOptions

  private var request: ConnectRequest { ConnectRequest(targets: peers, isReplacing: replace) }

  func validate() throws {
    try ArgumentParsers.check(request.check)
  }

  func run() throws {
    try daemon.call(API.connect, request)
  }
}

struct ForgetCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "forget",
    abstract: "Stop reconnecting to peers.",
    usage: "weft forget [--socket <path>] <peer> ...",
    discussion: """
      Removes the peers from weftd's connection targets. Existing connections stay up, and a peer \
      may be rediscovered through other peers. Specify peers as 'weft status targets' lists them; \
      unknown ones are ignored.

      EXAMPLES
        weft forget host-b
        weft forget 192.0.2.2 192.0.2.3:6784

      \(ExitCodeHelp.meshSection)
      """)

  @Argument(help: ArgumentHelp("Peers, as listed by 'weft status targets'.", valueName: "peer"))
  var peers: [String]

  @OptionGroup var daemon: DaemonSocketOptions

  private var request: ForgetRequest { ForgetRequest(targets: peers) }

  func validate() throws {
    try ArgumentParsers.check(request.check)
  }

  func run() throws {
    try daemon.call(API.forget, request)
  }
}

struct RemovePeerCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "rmpeer",
    abstract: "Reclaim the address ranges of permanently removed hosts.",
    usage: "weft rmpeer [--socket <path>] <peer> ...",
    discussion: """
      Transfers a dead host's address ranges to this host. Run it on one host only, and never for \
      a host that may come back, or addresses will be allocated twice. 'weft status ipam' shows \
      which hosts are unreachable.

      EXAMPLES
        weft rmpeer host-b
        weft rmpeer 02:00:00:00:00:0b host-c

      \(ExitCodeHelp.section(failure: "at least one peer failed; the others were reclaimed"))
      """)

  @Argument(help: ArgumentHelp("Hosts, by peer name or nickname.", valueName: "peer"))
  var peers: [String]

  @OptionGroup var daemon: DaemonSocketOptions

  func validate() throws {
    guard !peers.contains("") else {
      throw ValidationError("a peer name is empty: specify a name or nickname")
    }
  }

  func run() throws {
    var isDone = true
    for peer in peers {
      do {
        let report = try daemon.call(API.takeOver, peer)
        print("\(report.count) IPs taken over from \(peer)")
      } catch let code as ExitCode where code == .failure {
        isDone = false
      }
    }
    if !isDone { throw ExitCode.failure }
  }
}
