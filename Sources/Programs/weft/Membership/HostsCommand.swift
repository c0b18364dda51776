// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Inet
import MeshAPI
import Queries
import StatusAPI

struct HostsCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "hosts",
    abstract: "List the members of the cluster.",
    discussion: """
      Also lists removed hosts, and peers that have no key yet. FRAMES says how unicast frames to \
      a host are protected: encrypted (on a direct link), end-to-end (through relays), hop-by-hop \
      (relays can read them), clear, or blocked.

      An ephemeral host is listed with its term until it is retired.

      On a terminal, VERSION is each host's own answer, and LAST CONTACT says when this host lost \
      an unreachable member. '-' means that a host did not answer, or has not been seen since \
      weftd started.

      EXAMPLES
        weft hosts
        weft hosts --json

      \(ExitCodeHelp.section(failure: "this host has run neither 'weft init' nor 'weft join'"))
      """)

  @OptionGroup var connection: APIClientOptions

  func run() throws {
    try connection.show(API.listHosts) {
      TextReport.text(hosts: $0, versions: StandardOutput.isTerminal ? versions() : nil)
    }
  }

  /// Omits the hosts that do not answer, which the table shows as "-".
  private func versions() -> [PeerName: String] {
    guard var query = try? ClusterQuery(API.status, (), hosts: nil) else { return [:] }
    query.skipsSilentHosts = true
    let answer: ClusterAnswer<StatusReport>? = try? connection.daemon.client.ask(query)
    return (answer?.hosts ?? []).reduce(into: [:]) { $0[$1.name] = $1.response?.version }
  }
}
