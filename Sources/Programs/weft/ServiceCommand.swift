// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ServiceAPI

extension ExportedPort: ExpressibleByArgument {
  package init?(argument: String) { self.init(argument) }
}

struct ServiceCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "service",
    abstract: "Manage load-balanced services and port forwarding.",
    discussion: """
      'create' defines a cluster-wide service: a DNS name and a virtual IP, load-balanced over \
      replicas on any host. 'export' forwards a port of this host to a container, and 'import' \
      gives containers an external machine. With a mesh, services persist across restarts.

      EXAMPLES
        weft service create web --port 80:8080 --replica app=web --check http/healthz
        weft service update web --publish 8000:80        publish on every host
        weft service export shop --port 2211 a1:4422     forward a host port to a container
        weft service import db --port 3322 host3:2211    containers reach host3 as db:3322
        weft service import nas 192.168.1.10 --network shop_default    a whole device
        weft service bind db host4:2211                  change the target
        weft service export far --port 4433 db:3322      export another host's import
        weft service ls
        weft service rm shop

      \(ExitCodeHelp.section())
      """,
    subcommands: [
      Create.self, Update.self, Export.self, Import.self, Bind.self, Remove.self, ListAll.self,
    ])

  /// The service name and target arguments.
  struct Binding: ParsableArguments {
    @Argument(help: "The service name.")
    var name: String

    @Argument(
      help: ArgumentHelp("The target to forward to.", valueName: "host:port"),
      transform: { text in
        guard let target = PortForwardDestination(rawValue: text) else {
          throw ValidationError("give \(PortForwardDestination.accepted)")
        }
        return target
      })
    var target: PortForwardDestination
  }

  struct Export: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Forward a port of this host to a target on the overlay.",
      discussion: """
        A target name tracks its containers as they start and stop; connections are distributed \
        round-robin.
        """)

    @OptionGroup var binding: Binding

    @Option(
      help: """
        The port on this host (default: the target's port). wg0:2211 or 10.8.0.1:2211 \
        opens it only at that interface or address.
        """)
    var port: ExportedPort?

    @Flag(help: "Use UDP instead of TCP.")
    var udp: Bool = false

    @OptionGroup var connection: APIClientOptions

    func run() throws {
      let request: PortForwardRequest
      do {
        request = try PortForwardRequest(
          export: binding.name, at: port, to: binding.target, isUDP: udp)
      } catch { throw ValidationError(error.description) }
      try connection.show(API.addService, request, as: { TextReport.text(ofServices: [$0]) })
    }
  }

  struct Remove: ParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "rm", abstract: "Remove a service.", aliases: ["remove"])

    @Argument(help: "The service name.")
    var name: String

    @Option(help: "Remove another host's import for networks, such as that of a lost host.")
    var host: String?

    @OptionGroup var connection: APIClientOptions

    func run() throws {
      let listing: Listing = try connection.daemon.withClient(Listing.init)
      if host != nil || listing.isImport(name) {
        return try connection.show(API.removeImport, (name, host), as: { "\($0.service.name)\n" })
      }
      if listing.isBalanced(name) {
        return try connection.show(API.removeBalancedService, name, as: { "\($0.service.name)\n" })
      }
      try connection.show(API.removeService, name, as: { "\($0.service.name)\n" })
    }
  }

  struct ListAll: ParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "ls",
      abstract: "List local, cluster-wide and Kubernetes services.", aliases: ["list"])

    @OptionGroup var connection: APIClientOptions

    func run() throws {
      try connection.show(connection.daemon.withClient(Listing.init)) {
        $0.text(connection.daemon.client)
      }
    }
  }
}
