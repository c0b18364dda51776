// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Inet
import Reports

/// `weft dns-balance`.
struct Balance: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "dns-balance",
    abstract: "Choose how the addresses of a name share the load.",
    usage: """
      weft dns-balance [--socket <path>] [--weight <ip=n>] ... <name> [<balancing>]
      """,
    discussion: """
      It holds on all hosts of Weft. BALANCING is one of

        random       all addresses, shuffled each time; this is how names begin
        round-robin  all addresses, each time another one first
        weighted     one address, each as often as its weight says, from 0 to 65535, else 1
        local-first  those on the host that is asked; if there are none, all

      EXAMPLES
        weft dns-balance web round-robin
        weft dns-balance web weighted --weight 10.32.0.1=3

      EXIT CODES
        0     chosen
        1     weftd refused or failed
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @Argument(help: ArgumentHelp("The name, with or without the domain."))
  var name: String

  @Argument(help: ArgumentHelp("How addresses are given; else as before."))
  var balancing: NameBalancing?

  @Option(
    name: .customLong("weight"),
    help: ArgumentHelp("How often an address is given, compared with others.", valueName: "ip=n"),
    transform: Self.weight)
  var weights: [Weight] = []

  @OptionGroup var daemon: SocketOptions

  /// A weight of one address.
  struct Weight: Sendable {
    let address: IPv4Address
    let number: UInt16
  }

  private static func weight(_ text: String) throws -> Weight {
    let parts = text.split(separator: "=", omittingEmptySubsequences: false)
    guard parts.count == 2, let address = IPv4Address(String(parts[0])),
      let number = UInt16(parts[1])
    else { throw ValidationError("'\(text)' is no weight: give one like 10.32.0.1=3") }
    return Weight(address: address, number: number)
  }

  private var request: BalanceRequest {
    BalanceRequest(
      hostname: name, balancing: balancing,
      weights: Dictionary(weights.map { ($0.address, $0.number) }) { $1 })
  }

  func validate() throws { try Reading.check(request.check) }

  func run() throws {
    _ = try daemon.call(API.balance, request)
  }
}

extension NameBalancing: ExpressibleByArgument {}
