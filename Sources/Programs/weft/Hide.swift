// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ControlClient
import Inet
import ReportText
import Reports

/// `weft hide`.
struct Hide: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Take addresses in the overlay from this host itself.",
    usage: "weft hide [--socket <path>] [--json] [<address> ...]",
    discussion: """
      Takes away what 'weft expose' gave, all of it without addresses. Prints what was taken \
      away, in the order typed, separated by spaces and without prefix lengths. An address that \
      the host does not have is no error.

      EXAMPLES
        weft hide
        weft hide 10.32.0.1/12
        weft hide net:default net:10.40.0.0/24

      EXIT CODES
        0     the host has them no more
        1     weftd refused or failed
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @Argument(
    help: ArgumentHelp(
      "The addresses to take away, as they were printed, or their subnets; none for all.",
      valueName: "address"), transform: Reading.heldOrSubnet)
  var addresses: [AddressArgument] = []

  @OptionGroup var connection: ConnectionOptions

  private var request: HideRequest { HideRequest(addresses: addresses.compactMap(\.certain)) }

  func validate() throws {
    try Reading.check(request.check)
  }

  func run() throws {
    let report: HolderReport = try connection.daemon.ask(hide)
    Self.warnOfDocker(without: report.addresses)
    try connection.show(report, as: { TextReport.line(of: $0.addresses) })
  }

  /// An earlier `weft env --install` has made an exposed address Docker's name server.
  private static func warnOfDocker(without hidden: [IPv4Prefix]) {
    let path: String = "/etc/docker/daemon.json"
    let servers: [JSONValue] = (try? JSONValue(file: path))?["dns"].elements ?? []
    for prefix in hidden where servers.contains(.text("\(prefix.address)")) {
      StandardError.write(
        "weft: \(path) has Docker's containers ask for names at \(prefix.address), which is gone;"
          + " put \(NamesReport.resolverAddress) in its place and restart Docker, or run"
          + " 'weft expose \(prefix)'")
    }
  }

  private func hide(by client: ControlClient) throws(ControlClientError) -> HolderReport {
    guard !addresses.isEmpty else { return try client.call(API.hide, request) }
    let usual: IPv4Prefix? =
      addresses.contains(.defaultSubnet) ? try client.call(API.defaultSubnet) : nil
    let meant: [IPv4Prefix] = try client.call(API.listHostAttachments).flatMap(\.addresses).filter {
      held in
      addresses.contains { $0.means(held, defaultSubnet: usual) }
    }
    for typed in request.addresses where !meant.contains(where: { $0.address == typed.address }) {
      StandardError.write("weft: this host is not exposed at \(typed.address)")
    }
    // To weftd none would mean all.
    guard !meant.isEmpty else { return HolderReport(holder: HolderReport.host, addresses: []) }
    var report: HolderReport = try client.call(API.hide, HideRequest(addresses: meant))
    report.addresses = addresses.ordering(report.addresses, defaultSubnet: usual)
    return report
  }
}
