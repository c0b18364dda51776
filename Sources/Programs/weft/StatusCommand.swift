// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import ArgumentParser
import DNSAPI
import ForwardingAPI
import IPAMAPI
import MeshAPI
import Queries
import StatusAPI

struct StatusCommand: ParsableCommand {
  /// A part of the status that is printed on its own.
  enum Topic: String, ExpressibleByArgument, CaseIterable {
    case macs
    case groups
    case peers
    case connections
    case paths
    /// The peers from the configuration and from `weft connect`.
    case targets
    case ipam
    case dns
  }

  static let configuration = CommandConfiguration(
    commandName: "status",
    abstract: "Show problems, the hosts and the state of weftd.",
    discussion: """
      Lines that start with 'Problem' describe a fault and how to fix it. 'Hosts' has the path to \
      each host, and 'Firewall' the ports that hosts need. On a terminal a summary follows, and \
      --verbose adds each peer's address and traffic, the ports, and dropped frames. A pipe gets \
      all counters, in a layout that stays the same between versions.

      --all-hosts shows the problems of every host, then one line for each host.

      Counters start at zero when weftd starts. In a pipe, 'Balanced' shows whether every received \
      frame is accounted for. Drop reasons with a zero count appear only in the JSON.

      'macs' lists each known MAC address, its location and when it was last seen.

      'groups' lists each multicast group with its listeners on this host and the other hosts that \
      have one, and then the ports and hosts that get all groups.

      'connections' shows how each peer is reached, or why it is not. A right arrow marks an \
      outbound connection. STATE is one of:

        established  forwarding over OVERLAY, up to MTU bytes
        pending      TCP is connected; the data path is being probed
        restarting   weftd is down at one end; the kernel fast path keeps forwarding
        connecting   the first attempt is in progress
        retrying     another attempt is in progress; REMARK has the last error
        failed       REMARK has the error and the time of the next attempt
        waiting      REMARK has the time of the next attempt
        suspended    not dialled: already connected, or at the connection limit
        relayed      no direct connection; traffic goes through the peer in REMARK
        unreachable  no direct connection and no relay

      ENCRYPTED shows the cipher and KEY AGE the age of the current key. Rejected packets are \
      listed below; the JSON has the counters under 'security'.

      'paths' shows the round trip and loss of the path to each host, then the other candidates \
      and why they are not used. Paths are measured while they carry traffic.

      'peers' lists every peer and the connections it reports, in Weave's format.

      'targets' lists the peers from the configuration and from 'weft connect'.

      'ipam' shows how many addresses each host owns, starting with this host and its addresses in \
      use. Problems and pending allocations follow.

      'dns' lists all DNS records with address, container and host. In a pipe, 'ipam' and 'dns' \
      have Weave's format.

      When invoked as 'weave' through a symlink, prints Weave Net's output instead.

      EXAMPLES
        weft status
        weft status --verbose
        weft status --all-hosts
        weft status macs
        weft status groups
        weft status paths
        weft status connections
        weft status connections --json | jq '.[] | select(.state != "established")'
        weft status connections --json | jq '.[] | [.peer.nickname, .security]'
        weft status ipam
        weft status ipam --json | jq .waiting
        weft status --json | jq .frames

      EXIT CODES
        0     success
        1     weftd failed, or has no mesh
        3     a host did not answer and is missing from the output
      \(ExitCodeHelp.commonLines)
      """)

  @Argument(help: "Show only this section.")
  var topic: Topic?

  @Flag(name: .shortAndLong, help: "On a terminal, also show peers, ports and dropped frames.")
  var verbose: Bool = false

  @OptionGroup var hosts: HostSelection

  @OptionGroup var connection: APIClientOptions

  func run() throws {
    let isTerminal: Bool = StandardOutput.isTerminal
    switch topic {
    case .macs: try show(API.listMACs) { TextReport.text($0, names: names) }
    case .groups: try show(API.listGroups) { TextReport.text($0, names: names) }
    case .peers: try show(API.listPeers, as: WeaveCompatibleRenderer.peers)
    case .connections: try show(API.listConnections) { TextReport.text($0) }
    case .paths: try show(API.listPaths) { TextReport.text(ofPaths: $0) }
    case .targets: try show(API.listTargets, as: WeaveCompatibleRenderer.targets)
    case .ipam: try show(API.allocation) { TextReport.text($0, hasHeader: isTerminal) }
    case .dns: try show(API.names) { TextReport.text($0, hasHeader: isTerminal) }
    case nil where hosts.allHosts && connection.json: try showAll(API.status) { _ in "" }
    case nil where hosts.allHosts: try showOverview()
    case nil where isTerminal && !verbose:
      try show(API.status) { TextReport.summary($0.consideringOwnLine) }
    case nil where isTerminal:
      try show(API.status) { TextReport.details($0.consideringOwnLine, names: names) }
    case nil: try show(API.status) { TextReport.text($0.consideringOwnLine, names: names) }
    }
  }

  private var names: DisplayNames {
    guard !hosts.allHosts, !WeaveCompatibility.isUsed else { return DisplayNames() }
    return .ofInterfaces(connection.daemon.client, host: hosts.host)
  }

  /// Asks for the whole status only where a version before 0.8.0 has no brief one.
  private func showOverview() throws {
    var answer: ClusterAnswer<BriefStatusReport> = try connection.daemon.ask(API.briefStatus, ())
    let older: [String] = answer.hosts.filter { $0.failure == .notServed }.map { "\($0.name)" }
    let whole: [HostAnswer<StatusReport>] =
      older.isEmpty ? [] : try connection.daemon.ask(API.status, (), hosts: older).hosts
    for host in whole {
      guard let index = answer.hosts.firstIndex(where: { $0.name == host.name }) else { continue }
      answer.hosts[index].response = host.response?.brief
      answer.hosts[index].failure = host.failure
    }
    try connection.show(answer, as: \.overview)
    try answer.requireAllHosts()
  }

  private func showAll<Output>(
    _ request: APIRequest<Void, Output>, as render: (ClusterAnswer<Output>) -> String
  ) throws {
    let answer: ClusterAnswer<Output> = try connection.daemon.ask(request, ())
    try connection.show(answer, as: render)
    try answer.requireAllHosts()
  }

  /// Prints the response; in Weave Net's format if the program is invoked as `weave`.
  private func show<Output: Codable & Sendable>(
    _ request: APIRequest<Void, Output>, as render: (Output) -> String
  ) throws {
    guard !hosts.allHosts else { return try showAll(request) { $0.sections(render) } }
    guard WeaveCompatibility.isUsed, !connection.json, hosts.isLocal,
      ![.macs, .paths, .groups].contains(topic)
    else {
      let output: Output = try connection.daemon.withHost(hosts.host) {
        client throws(APIClientError) in
        try client.call(request)
      }
      return try connection.show(output, as: render)
    }
    let text: String = try connection.daemon.withClient { client throws(APIClientError) in
      try client.text(of: request)
    }
    guard topic == nil else { return print(text, terminator: "") }
    print("\n\(text)")
    if DockerProxyLauncher.isRunning {
      print("        Service: proxy\n        Address: \(DockerProxyLauncher.address)\n")
    }
  }
}
