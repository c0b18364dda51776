// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import ServiceAPI

extension ServiceCommand {
  /// The name and target arguments of `import` and `bind`.
  struct ImportBinding: ParsableArguments {
    @Argument(help: "The service name.")
    var name: String

    @Argument(
      help: ArgumentHelp(
        "The target; without a port, a whole imported device.", valueName: "host[:port]"),
      transform: { text in
        guard (try? ImportRequest(name: "a", target: text).check()) != nil else {
          throw ValidationError("give \(ImportRequest.accepted("target"))")
        }
        return text
      })
    var target: String
  }

  struct Import: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Make an external machine reachable from containers under a service name.",
      discussion: """
        A target without a port imports the whole device. It gets an address in each of the \
        networks, and other networks do not reach it. If several hosts import the name, the first \
        forwards and the others stand by.

        One port without --network is forwarded at this host's own overlay addresses instead.

        The target's name is looked up once, by this host's resolver.
        """)

    @OptionGroup var binding: ImportBinding

    @Option(
      name: .customLong("network"),
      help: ArgumentHelp(
        "A name from 'weft networks', a subnet, or 'default' for the default subnet. Repeatable.",
        valueName: "network"))
    var networks: [String] = []

    @Option(help: "The port that clients connect to (default: the target's port).")
    var port: UInt16?

    @Flag(help: "Use UDP instead of TCP.")
    var udp: Bool = false

    @OptionGroup var connection: APIClientOptions

    func run() throws {
      if networks.isEmpty, let target = PortForwardDestination(rawValue: binding.target) {
        let request = PortForwardRequest(
          name: binding.name, direction: .import, transport: udp ? .udp : .tcp,
          port: port ?? target.port, target: target)
        try ArgumentParsers.check(request.check)
        try connection.show(API.addService, request, as: { TextReport.text(ofServices: [$0]) })
        return note(
          "only containers in this host's overlay subnets reach \(binding.name); for another "
            + "network, such as a Compose project's, remove it and import it with --network NAME")
      }
      let request = ImportRequest(
        name: binding.name, target: binding.target, port: port, transport: udp ? .udp : nil,
        networks: networks)
      try ArgumentParsers.check(request.check)
      let report: ImportReport = try connection.daemon.call(API.setImport, request)
      try connection.show(report, as: { TextReport.text(ofImports: [$0]) })
      for network in report.networks where network.address == nil {
        note(
          "\(binding.name) has no address in \(network.name) yet, and waits for that network; "
            + "see `weft networks` and `weft status`")
      }
      if networks.isEmpty {
        note("only the default subnet reaches \(binding.name); name other networks with --network")
      }
    }

    private func note(_ text: String) {
      StandardOutput.flush()
      StandardError.write("weft: \(text)")
    }
  }

  struct Bind: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Change a service's target; existing TCP connections are not affected.")

    @OptionGroup var binding: ImportBinding
    @OptionGroup var connection: APIClientOptions

    func run() throws {
      let imports: [ImportReport] = try connection.daemon.withClient(Listing.imports)
      let own: ImportReport? = imports.first { $0.local && $0.service.name == binding.name }
      let target = PortForwardDestination(rawValue: binding.target)
      if var request: ImportRequest = own?.service {
        guard (target == nil) == (request.mapping == nil) else {
          throw ValidationError(
            "give a target \(target == nil ? "with" : "without") a port, as \(binding.name) has")
        }
        (request.port, request.target) = (request.mapping?.port, binding.target)
        return try connection.show(API.setImport, request, as: { TextReport.text(ofImports: [$0]) })
      }
      guard let target else {
        throw ValidationError(
          "this host imports no device \(binding.name); give \(PortForwardDestination.accepted)")
      }
      try connection.show(
        API.bindService, (binding.name, target), as: { TextReport.text(ofServices: [$0]) })
    }
  }
}

extension ServiceCommand.Listing {
  static func imports(_ client: APIClient) throws(APIClientError) -> [ImportReport] {
    do { return try client.call(API.listImports) } catch {
      // An older weftd lacks the endpoint.
      guard case .refused(404, _) = error else { throw error }
      return []
    }
  }
}
