// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Reports

/// `weft reset`.
struct Reset: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Hand this host's addresses over to another one, before it leaves for good.",
    usage: "weft reset [--force] [--socket <path>] [--json]",
    discussion: """
      Says who has them now; from then on this host gives out none. While containers are attached, \
      or no other host is there, nothing is done without --force. With it they are detached, as \
      what they have may be given to others.

      EXAMPLES
        weft reset
        weft reset --force

      EXIT CODES
        0     this host has no addresses to give any more
        1     weftd refused or failed, or nobody is there to take the addresses over
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @Flag(help: "Detach all containers, and give the addresses up even if nobody takes them over.")
  var force = false

  @OptionGroup var connection: ConnectionOptions

  func run() throws {
    let status = try connection.daemon.call(API.status)
    let count = status.allocation?.shares.first?.count ?? 0
    if !force, count > 0, (status.mesh?.peers ?? 1) < 2 {
      StandardError.write(
        "weft: no other host is there to take over \(count) IPs: connect one, or give --force")
      throw ExitCode.failure
    }
    try connection.show(
      API.leave, force,
      as: { report in
        guard count > 0 else { return "there were no IPs to hand over\n" }
        guard let heir = report.heir else { return "\(count) IPs left to nobody\n" }
        let name = TextTable.printable("\(heir.name)(\(heir.nickname))")
        return "\(count) IPs handed over to \(name)\n"
      })
  }
}
