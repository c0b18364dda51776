// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ContainerRuntimeAPI

struct DiscoveryCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "discovery", abstract: "Serve a read-only Docker socket for the whole cluster.",
    discussion: """
      Traefik, Prometheus and other clients of Docker's API find the containers of all hosts \
      there: this host's, and the others' on the named Weft networks. Enable the socket only on \
      the client's host, and mount the directory /run/weft/discovery into its container.

      EXAMPLES
        weft discovery enable web
        weft discovery
        docker -H unix:///run/weft/discovery/docker.sock ps
        weft discovery disable

      \(ExitCodeHelp.section())
      """,
    subcommands: [Status.self, Enable.self, Disable.self], defaultSubcommand: Status.self)

  private static let networkHelp = ArgumentHelp(
    "A Weft network's name or subnet.", valueName: "network")

  struct Status: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Show the socket, its networks, and what each host contributes.")

    @OptionGroup var connection: APIClientOptions

    func run() throws { try connection.show(API.discovery, as: TextReport.text(discovery:)) }
  }

  struct Enable: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Add networks and serve the socket, also after restarts.")

    @Argument(help: networkHelp) var networks: [String]

    @OptionGroup var connection: APIClientOptions

    func validate() throws {
      try ArgumentParsers.check { () throws(RequestValidationError) in
        try DiscoveryRequest.check(networks, atLeast: 1)
      }
    }

    func run() throws {
      try connection.show(
        API.enableDiscovery, DiscoveryRequest(networks: networks), as: TextReport.text(discovery:))
    }
  }

  struct Disable: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Remove these networks, or all. The socket goes with the last one.")

    @Argument(help: networkHelp) var networks: [String] = []

    @OptionGroup var connection: APIClientOptions

    func run() throws {
      try connection.show(
        API.disableDiscovery, DiscoveryRequest(networks: networks), as: TextReport.text(discovery:))
    }
  }
}
