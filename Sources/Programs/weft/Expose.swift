// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ReportText
import Reports

/// `weft expose`.
struct Expose: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Give this host itself addresses in the overlay.",
    usage: "weft expose [<options>] [-h <name>] [<address> ...]",
    discussion: """
      Then this host and its containers reach each other. Prints the addresses, separated by \
      spaces and without their prefix length. What the host has already stays, and is printed \
      all the same. Addresses are those of 'weft attach'; without any, the host gets one of the \
      default subnet.

      The host also forwards between their subnets and the rest of the world, with its own \
      address as the sender (masquerade).

      EXAMPLES
        weft expose
        weft expose -h gateway
        weft expose net:10.40.0.0/24
        weft expose 10.32.0.1/12

      EXIT CODES
        0     the host has them
        1     weftd refused or failed
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """,
    helpNames: .long)

  @Argument(
    help: ArgumentHelp(
      "Up to eight addresses, or subnets to get one of; none for the default subnet.",
      valueName: "address"), transform: Reading.address)
  var addresses: [AddressArgument] = []

  @Option(
    name: [.customShort("h"), .customLong("hostname")],
    help: ArgumentHelp("A name for the addresses, with or without the domain.", valueName: "name"))
  var hostname: String?

  @Flag(help: "Let forwarded packets keep their sender; both sides need routes through this host.")
  var withoutMasquerade: Bool = false

  @OptionGroup var connection: ConnectionOptions

  private var request: ExposeRequest {
    ExposeRequest(addresses: addresses, hostname: hostname, masquerade: !withoutMasquerade)
  }

  func validate() throws {
    try Reading.check(request.check)
  }

  func run() throws {
    try connection.show(API.expose, request, as: { TextReport.line(of: $0.addresses) })
  }
}
