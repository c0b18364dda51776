// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import ArgumentParser
import HostAPI
import IPAMAPI
import MeshAPI
import StatusAPI

struct ResetCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "reset",
    abstract: "Leave the cluster: hand over this host's address ranges and forget the rest.",
    usage: "weft reset [--force] [--socket <path>] [--json]",
    discussion: """
      Prints the peer that received the ranges, and disconnects. If containers are attached, no \
      peer is reachable or the host allocates no addresses, --force is required. It detaches the \
      containers, because their addresses may be reallocated.

      Run 'weft stop' next. That removes Weft's interfaces and rules, and renames the store, with \
      the cluster's policies and services, to STORE.reset-N. It also disconnects running Docker \
      containers from Weft's networks.

      A member's key is set aside, too. To return, run 'weft remove' for this host on a member, \
      and 'weft join' here with a new token.

      EXAMPLES
        weft reset
        weft reset --force

      EXIT CODES
        0     success
        1     weftd rejected the request or failed, or no peer can take the ranges
      \(ExitCodeHelp.commonLines)
      """)

  @Flag(help: "Detach all containers, and give up the ranges even if no peer takes them.")
  var force = false

  @OptionGroup var connection: APIClientOptions

  func run() throws {
    let status = try connection.daemon.call(API.status)
    let count = status.allocation?.shares.first?.count ?? 0
    if !force, count > 0, (status.mesh?.peers ?? 1) < 2 {
      throw LaunchFailure(
        "no other host is there to take over \(count) IPs: connect one, or give --force")
    }
    let client: APIClient = connection.daemon.client
    let restorer = EtcFileRestorer(client: client)
    let attached: [AttachmentReport] = restorer.attachments() ?? []
    try connection.show(
      API.leave, force,
      as: { report in
        guard count > 0 else { return "there were no IPs to hand over\n" }
        guard let heir = report.heir else { return "\(count) IPs left to nobody\n" }
        let name = TextTable.printable("\(heir.name)(\(heir.nickname))")
        return "\(count) IPs handed over to \(name)\n"
      })
    restorer.restore(after: attached)
    guard status.mesh?.membership != nil else { return }
    StandardError.write(
      "This host has given up its key. If other members remain, run 'weft remove' for this "
        + "host on one of them. To return afterwards, run 'weft join' here with a new token.")
  }
}
