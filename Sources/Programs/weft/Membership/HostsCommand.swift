// SPDX-License-Identifier: Apache-2.0

import APICore
import ArgumentParser
import MeshAPI

struct HostsCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "hosts",
    abstract: "List the members of the cluster.",
    discussion: """
      Also lists removed hosts, and peers that have no key yet. FRAMES says how unicast frames to \
      a host are protected: encrypted (on a direct link), end-to-end (through relays), hop-by-hop \
      (relays can read them), clear, or blocked.

      EXAMPLES
        weft hosts
        weft hosts --json

      EXIT CODES
        0     success
        1     this host has run neither 'weft init' nor 'weft join'
        64    usage error
        69    weftd is not responding
        77    permission denied on weftd's socket
      """)

  @OptionGroup var connection: APIClientOptions

  func run() throws { try connection.show(API.listHosts, as: TextReport.text(hosts:)) }
}
