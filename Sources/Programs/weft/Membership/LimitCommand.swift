// SPDX-License-Identifier: Apache-2.0

import Inet
import APIClient
import APICore
import ArgumentParser
import IPAMAPI
import MeshAPI
import StatusAPI

struct LimitCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "limit", abstract: "Replace a limited host's networks, or resize its blocks.",
    discussion: """
      A limited host reaches and sees only what is in the networks that you give it, and only from \
      its own addresses. Name all its networks: its connections in others stop at once. With only \
      --addresses, it keeps its networks. With neither option, it loses them all and only relays.

      Run this command on any full member. 'weft invite --limited' adds a limited host.

      EXAMPLES
        weft limit vps --network web --network shop
        weft limit vps --addresses 32
        weft limit vps

      \(ExitCodeHelp.section(failure: "the request was rejected"))
      """)

  @Argument(help: "The limited host's name in 'weft hosts'.")
  var host: String

  @OptionGroup var grant: GrantOptions
  @OptionGroup var daemon: DaemonSocketOptions

  func validate() throws { _ = try grant.request(for: host) }

  /// Asks for the cluster's limited hosts if the command only resizes blocks.
  func request(among limited: () throws -> [LimitedHostReport]) throws -> LimitRequest {
    var request: LimitRequest = try grant.request(for: host)
    guard request.networks.isEmpty, request.addresses != nil else { return request }
    // Like weftd, prefer a host that has joined to an invitation of the same name.
    let named: [LimitedHostReport] = try limited().filter { $0.nickname == request.host }
    let current: LimitedHostReport? = named.first { $0.name != nil } ?? named.first
    request.networks = current?.networks.map(\.name) ?? []
    return request
  }

  func run() throws {
    let wanted: LimitRequest = try request {
      try daemon.call(API.status).mesh?.membership?.limited ?? []
    }
    print(try grant.apply(wanted, through: daemon))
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
