// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Reports

/// `weft connect`.
struct Connect: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Have this host be connected with other peers of the mesh.",
    usage: "weft connect [--replace] [--socket <path>] <peer> ...",
    discussion: """
      weftd dials the peers from now on, as well as those before, and again and again while one \
      does not answer. Peers that they know are found through them. Returns at once; 'weft status \
      connections' shows what became of it.

      What is said here holds until the configuration lists other peers than now (mesh.peers).

      EXAMPLES
        weft connect host-b
        weft connect 192.0.2.2 192.0.2.3:6784
        weft connect --replace host-c

      EXIT CODES
        0     weftd will dial them
        1     weftd refused, as without a mesh, or failed
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @Flag(help: "Dial only these, and no others that were named before.")
  var replace = false

  @Argument(
    help: ArgumentHelp(
      "Names or addresses of hosts, each with its port if it is another than ours.",
      valueName: "peer"))
  var peers: [String]

  @OptionGroup var daemon: SocketOptions

  private var request: ConnectRequest { ConnectRequest(targets: peers, isReplacing: replace) }

  func validate() throws {
    try Reading.check(request.check)
  }

  func run() throws {
    try daemon.call(API.connect, request)
  }
}

/// `weft forget`.
struct Forget: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Have this host dial peers of the mesh no more.",
    usage: "weft forget [--socket <path>] <peer> ...",
    discussion: """
      A connection that there is stays, and a peer that others know may be found through them \
      again. Peers are named as they were for 'weft connect' or in the configuration; 'weft \
      status targets' lists them. One that is not among them is not minded.

      EXAMPLES
        weft forget host-b
        weft forget 192.0.2.2 192.0.2.3:6784

      EXIT CODES
        0     weftd dials them no more
        1     weftd refused, as without a mesh, or failed
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @Argument(help: ArgumentHelp("Peers as they were named before.", valueName: "peer"))
  var peers: [String]

  @OptionGroup var daemon: SocketOptions

  private var request: ForgetRequest { ForgetRequest(targets: peers) }

  func validate() throws {
    try Reading.check(request.check)
  }

  func run() throws {
    try daemon.call(API.forget, request)
  }
}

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
        let report = try daemon.call(API.takeOver, peer)
        print("\(report.count) IPs taken over from \(peer)")
      } catch let code as ExitCode where code == .failure {
        isDone = false
      }
    }
    if !isDone { throw ExitCode.failure }
  }
}
