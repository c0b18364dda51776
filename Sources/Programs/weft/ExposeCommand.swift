// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import HostAPI
import IPAMAPI

struct ExposeCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "expose",
    abstract: "Give the host an address on the overlay.",
    usage: "weft expose [<options>] [-h <name>] [<address> ...]",
    discussion: """
      Lets the host and containers reach each other. Prints the addresses, including any requested \
      ones that the host already had, separated by spaces and without prefix lengths. Addresses \
      have the same syntax as in 'weft attach'; by default, one is allocated from the default \
      subnet.

      The host also becomes a gateway: any machine with a route through it reaches these subnets, \
      with masquerading.

      EXAMPLES
        weft expose
        weft expose -h gateway
        weft expose net:10.40.0.0/24
        weft expose 10.32.0.1/12

      \(ExitCodeHelp.section())
      """,
    helpNames: .long)

  @Argument(
    help: ArgumentHelp(
      "Up to eight addresses, or subnets to allocate from (default: the default subnet).",
      valueName: "address"), transform: ArgumentParsers.address)
  var addresses: [AddressArgument] = []

  @Option(
    name: [.customShort("h"), .customLong("hostname")],
    help: ArgumentHelp(
      "A DNS name for the addresses, with or without the domain.", valueName: "name"))
  var hostname: String?

  @Flag(
    help: "Preserve the source address of forwarded packets; both sides need routes via this host.")
  var withoutMasquerade: Bool = false

  @OptionGroup var families: AddressFamilyOptions
  @OptionGroup var connection: APIClientOptions

  private var request: ExposeHostRequest {
    ExposeHostRequest(addresses: addresses, hostname: hostname, masquerade: !withoutMasquerade)
  }

  func validate() throws {
    try ArgumentParsers.check(request.check)
  }

  func run() throws {
    try connection.show(
      API.expose, request,
      as: { TextReport.line(of: $0.addresses, ipv6: families.prefix(connection.daemon)) })
  }
}
