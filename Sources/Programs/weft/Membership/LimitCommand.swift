// SPDX-License-Identifier: Apache-2.0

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
      "The limited host's addresses in each network (default: \(LimitRequest.defaultAddressCount)).",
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
    let text: String = TextReport.text(limited: try daemon.call(API.limitHost, request))
    let created: [String] = Set(network).subtracting(existing).sorted()
    return (created.map { "Created the network \($0), which no host had." } + [text]).joined(
      separator: "\n")
  }
}
