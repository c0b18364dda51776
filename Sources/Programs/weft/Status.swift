// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ControlClient
import ReportText
import Reports

/// `weft status`.
struct Status: ParsableCommand {
  /// A part of the status that is printed on its own.
  enum Topic: String, ExpressibleByArgument, CaseIterable {
    /// The MAC table.
    case macs
    /// Who is connected with whom.
    case peers
    /// How each peer is reached.
    case connections
    /// Whom to be connected with.
    case targets
    /// Who gives out which addresses.
    case ipam
    /// The names of containers.
    case dns
  }

  static let configuration = CommandConfiguration(
    abstract: "Show what weftd does: underlay, mesh, workers, ports, endpoints, drops.",
    discussion: """
      What is wrong with the host stands after 'Problem', with what to do about it.

      Counters run since weftd started. 'Balanced' says whether every frame that came in is \
      accounted for. Drop reasons that never happened are left out of the text; the JSON has all.

      With 'macs': where each known MAC address is, and how long ago it was last seen.

      With 'connections': how each peer of the mesh is reached, or why it is not. An arrow to \
      the right stands for a connection that this host dialled, or is to dial. STATE is one of

        established  frames pass, by the way in OVERLAY, up to MTU bytes
        pending      there is a session; a way for frames is being looked for
        restarting   a weftd has ended at one end; the kernels carry frames meanwhile
        connecting   is being dialled for the first time
        retrying     is being dialled again; REMARK says what went wrong
        failed       could not be dialled; REMARK says why, and when it is again
        waiting      will be dialled; REMARK says when
        suspended    is not dialled: it is connected, or the limit is reached
        relayed      has no connection; frames go through the peer in REMARK
        unreachable  has no connection, and no way leads there through others

      ENCRYPTED names how frames are sealed, and KEY AGE how long they have been with the key of \
      now; packets that were refused are below. The JSON has the counts (security).

      With 'peers': every peer with its connections, as it tells of them, in Weave's form.

      With 'targets': the peers of the configuration and of 'weft connect', as typed.

      With 'ipam': how many addresses each host gives out, in Weave's form, this host first with \
      those in use. Below stands what is wrong, and who waits for an address and why.

      With 'dns': the names of all hosts' containers in Weave's form, each with its address, its \
      container and the host that it is on.

      Called by the name 'weave', through a link, it prints the texts of Weave Net instead.

      EXAMPLES
        weft status
        weft status macs
        weft status connections
        weft status connections --json | jq '.[] | select(.state != "established")'
        weft status connections --json | jq '.[] | [.peer.nickname, .security]'
        weft status ipam
        weft status ipam --json | jq .waiting
        weft status --json | jq .frames

      EXIT CODES
        0     shown
        1     weftd failed, or has no mesh to tell of
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @Argument(help: "A part to show instead of the whole.")
  var topic: Topic?

  @OptionGroup var connection: ConnectionOptions

  func run() throws {
    switch topic {
    case .macs: try connection.show(API.listMACs) { TextReport.text($0) }
    case .peers: try show(API.listPeers, as: WeaveText.peers)
    case .connections: try show(API.listConnections) { TextReport.text($0) }
    case .targets: try show(API.listTargets, as: WeaveText.targets)
    case .ipam: try show(API.allocation) { TextReport.text($0) }
    case .dns: try show(API.names) { TextReport.text($0) }
    case nil: try show(API.status) { TextReport.text($0) }
    }
  }

  /// Prints the response; in Weave Net's format if the program is invoked as `weave`.
  private func show<Output: Encodable>(
    _ request: APIRequest<Void, Output>, as render: (Output) -> String
  ) throws {
    guard WeaveName.isUsed, !connection.json else {
      return try connection.show(request, as: render)
    }
    let text: String = try connection.daemon.ask { client throws(ControlClientError) in
      try client.text(of: request)
    }
    guard topic == nil else { return print(text, terminator: "") }
    print("\n\(text)")
    if ProxyService.isRunning {
      print("        Service: proxy\n        Address: \(ProxyService.address)\n")
    }
  }
}
