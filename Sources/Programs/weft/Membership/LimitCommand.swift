// SPDX-License-Identifier: Apache-2.0

import Inet
import APIClient
import APICore
import ArgumentParser
import IPAMAPI
import MeshAPI

struct LimitCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "limit", abstract: "Replace the networks of a limited host.",
    discussion: """
      A limited host reaches and sees only what is in the networks that you give it, and only from \
      its own addresses. Without --network, it only relays. Its connections in other networks \
      stop at once.

      Run this command on any full member. 'weft invite --limited' adds a limited host.

      EXAMPLES
        weft limit vps --network web --network shop
        weft limit vps

      \(ExitCodeHelp.section(failure: "the request was rejected"))
      """)

  @Argument(help: "The limited host's name in 'weft hosts'.")
  var host: String

  @OptionGroup var grant: GrantOptions
  @OptionGroup var daemon: DaemonSocketOptions

  func validate() throws { _ = try grant.request(for: host) }

  func run() throws {
    print(try grant.apply(grant.request(for: host), through: daemon))
    try daemon.reportDelivery(otherwise: "\(host) keeps its former networks there")
  }
}

/// What a limited host is given.
struct GrantOptions: ParsableArguments {
  @Option(
    help: ArgumentHelp("A network that the limited host may use; repeatable.", valueName: "name"))
  var network: [String] = []

  @Option(
    help: ArgumentHelp(
      "The host's addresses in each network (default: \(LimitRequest.defaultAddressCount)).",
      valueName: "count"))
  var addresses: Int?

  func request(for host: String) throws -> LimitRequest {
    let request = LimitRequest(host: host.lowercased(), networks: network, addresses: addresses)
    do {
      try request.check()
      for name in network { try NetworkRequest(name: name).check() }
    } catch {
      throw ValidationError("\(error)")
    }
    return request
  }

  /// Returns a description of the result.
  func apply(_ request: LimitRequest, through daemon: DaemonSocketOptions) throws -> String {
    let existing: [String] = try daemon.call(API.listNetworks).map(\.name)
    let former: [LimitedHostReport.Network] =
      try daemon.call(API.listHosts).first { $0.state == .limited && $0.nickname == request.host }?
      .networks ?? []
    let report: LimitedHostReport = try daemon.call(API.limitHost, request)
    let losses: [String] = former.compactMap { old in
      guard let new = report.networks.first(where: { $0.name == old.name }) else {
        return "\(request.host) no longer has the network \(old.name)."
      }
      return new.block.covers(old.block)
        ? nil
        : "The block in \(old.name) was \(old.block): restart the containers that 'weft status' "
          + "names on \(request.host)."
    }
    let created: [String] = Set(network).subtracting(existing).sorted()
    return
      (created.map { "Created the network \($0), which no host had." } + losses + [
        TextReport.text(limited: report)
      ]).joined(
        separator: "\n")
  }
}
