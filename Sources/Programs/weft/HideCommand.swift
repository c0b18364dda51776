// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import DNSAPI
import HostAPI
import IPAMAPI
import Inet

struct HideCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "hide",
    abstract: "Remove the host's overlay addresses.",
    usage: "weft hide [--socket <path>] [--json] [<address> ...]",
    discussion: """
      Undoes 'weft expose' for the given addresses, or for all. Prints the removed addresses in \
      the order given, separated by spaces and without prefix lengths. An address that the host \
      does not have is not an error. An address that a service or a named network needs is \
      removed only if it is given; otherwise it stays, but is no longer a gateway.

      EXAMPLES
        weft hide
        weft hide 10.32.0.1/12
        weft hide net:default net:10.40.0.0/24

      \(ExitCodeHelp.section())
      """)

  @Argument(
    help: ArgumentHelp(
      "Addresses to remove, or their subnets (default: all).",
      valueName: "address"), transform: ArgumentParsers.heldOrSubnet)
  var addresses: [AddressArgument] = []

  @OptionGroup var families: AddressFamilyOptions
  @OptionGroup var connection: APIClientOptions

  private var request: UnexposeHostRequest {
    UnexposeHostRequest(addresses: addresses.compactMap(\.certain))
  }

  func validate() throws {
    try ArgumentParsers.check(request.check)
  }

  func run() throws {
    let report: AddressOwnerReport = try connection.daemon.withClient(hide)
    Self.warnOfDocker(without: report.addresses)
    try connection.show(
      report, as: { TextReport.line(of: $0.addresses, ipv6: families.prefix(connection.daemon)) })
  }

  /// Warns if a removed address is Docker's DNS server, as set by older versions of `weft env
  /// --install`.
  private static func warnOfDocker(without hidden: [IPv4Prefix]) {
    let path: String = "/etc/docker/daemon.json"
    let servers: [JSONValue] = (try? JSONValue(file: path))?["dns"].elements ?? []
    for prefix in hidden where servers.contains(.text("\(prefix.address)")) {
      StandardError.write(
        "weft: \(path) sets Docker's DNS server to \(prefix.address), which was removed; put "
          + "\(OverlayDNS.resolverAddress) in its place and restart Docker, or run 'weft "
          + "expose \(prefix)'")
    }
  }

  private func hideAll(by client: APIClient) throws(APIClientError) -> AddressOwnerReport {
    let report: AddressOwnerReport = try client.call(API.hide, request)
    for kept in (try? client.call(API.listHostAttachments))?.flatMap(\.addresses) ?? [] {
      StandardError.write("weft: kept \(kept), which a service or a named network needs")
    }
    return report
  }

  private func hide(by client: APIClient) throws(APIClientError) -> AddressOwnerReport {
    guard !addresses.isEmpty else { return try hideAll(by: client) }
    let usual: IPv4Prefix? =
      addresses.contains(.defaultSubnet) ? try client.call(API.defaultSubnet) : nil
    let meant: [IPv4Prefix] = try client.call(API.listHostAttachments).flatMap(\.addresses).filter {
      held in
      addresses.contains { $0.means(held, defaultSubnet: usual) }
    }
    for typed in request.addresses where !meant.contains(where: { $0.address == typed.address }) {
      StandardError.write("weft: this host is not exposed at \(typed.address)")
    }
    // weftd would treat an empty list as all addresses.
    guard !meant.isEmpty else {
      return AddressOwnerReport(holder: AddressOwnerReport.host, addresses: [])
    }
    var report: AddressOwnerReport = try client.call(
      API.hide, UnexposeHostRequest(addresses: meant))
    report.addresses = addresses.ordering(report.addresses, defaultSubnet: usual)
    return report
  }
}
