// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import DNSAPI
import Inet

struct DNSBalanceCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "dns-balance",
    abstract: "Set the DNS load-balancing mode of a name.",
    usage: """
      weft dns-balance [--socket <path>] [--weight <ip=n>] ... <name> [<balancing>]
      """,
    discussion: """
      The mode applies on all Weft hosts. <balancing> is one of:

        random       all addresses, shuffled for each query (the default)
        round-robin  all addresses, rotated for each query
        weighted     one address, chosen by weight (0 to 65535, default 1)
        local-first  the addresses on the queried host, or all if it has none

      EXAMPLES
        weft dns-balance web round-robin
        weft dns-balance web weighted --weight 10.32.0.1=3

      \(ExitCodeHelp.section())
      """)

  @Argument(help: ArgumentHelp("The name, with or without the domain."))
  var name: String

  @Argument(help: ArgumentHelp("The balancing mode (default: unchanged)."))
  var balancing: DNSBalancingMode?

  @Option(
    name: .customLong("weight"),
    help: ArgumentHelp("The relative weight of an address.", valueName: "ip=n"),
    transform: Self.weight)
  var weights: [Weight] = []

  @OptionGroup var daemon: DaemonSocketOptions

  struct Weight: Sendable {
    let address: IPv4Address
    let number: UInt16
  }

  private static func weight(_ text: String) throws -> Weight {
    let parts = text.split(separator: "=", omittingEmptySubsequences: false)
    guard parts.count == 2, let address = IPv4Address(String(parts[0])),
      let number = UInt16(parts[1])
    else { throw ValidationError("'\(text)' is not a valid weight: use the form 10.32.0.1=3") }
    return Weight(address: address, number: number)
  }

  private var request: DNSBalanceRequest {
    DNSBalanceRequest(
      hostname: name, balancing: balancing,
      weights: Dictionary(weights.map { ($0.address, $0.number) }) { $1 })
  }

  func validate() throws { try ArgumentParsers.check(request.check) }

  func run() throws {
    _ = try daemon.call(API.balance, request)
  }
}

extension DNSBalancingMode: ExpressibleByArgument {}
