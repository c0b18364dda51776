// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import KubernetesAPI
import ServiceAPI

// The commands for cluster-wide services.
extension ServiceCommand {
  /// The options of `create` and `update`.
  struct Settings: ParsableArguments {
    @Argument(help: "The service name.")
    var name: String

    @Option(
      help: "The service port and optional replica port: 80, 80:8080, 7000-7099/udp. Repeatable.")
    var port: [String] = []

    @Option(
      help: """
        Select replicas by name, labels (app=web) or address; web@3 sets a weight. Repeatable \
        (default: containers with the service's name).
        """)
    var replica: [String] = []

    @Option(
      help: """
        Publish a service port on a host port: 8080:80, or none. wg0:8080:80 or 10.8.0.1:8080:80 \
        opens it only at that interface or address. Repeatable.
        """)
    var publish: [String] = []

    @OptionGroup var options: ServiceOptionFlags
    @OptionGroup var connection: APIClientOptions

    /// Applies the options to `before` and sends the result to weftd.
    func send(_ before: BalancedService, isNew: Bool) throws {
      var service = before
      if !port.isEmpty { service.ports = try port.map { try read($0, "ports") } }
      if !replica.isEmpty { service.replicas = try replica.map { try read($0, "replicas") } }
      if !publish.isEmpty {
        service.publish = publish == ["none"] ? [] : try publish.map { try read($0, "publish") }
      }
      for (option, text) in options.given where !option.set(&service, text) {
        throw invalid(text, option.name)
      }
      try ArgumentParsers.check(service.validate)
      try connection.show(
        isNew ? API.addBalancedService : API.replaceBalancedService, service,
        as: { TextReport.text(ofBalanced: [$0], names: .ofAddresses(connection.daemon.client)) })
    }

    private func read<Value: RawRepresentable<String>>(
      _ text: String, _ field: String
    ) throws -> Value {
      guard let value = Value(rawValue: text) else { throw invalid(text, field) }
      return value
    }

    private func invalid(_ text: String, _ field: String) -> ValidationError {
      let shown = text.unicodeScalars.map { $0.escaped(asASCII: true) }.joined()
      return ValidationError(
        "invalid value '\(shown)' for \(field): use \(BalancedService.accepted(field))")
    }
  }

  struct Create: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Create a cluster-wide, load-balanced service.")

    @Option(
      help:
        "The virtual IP, like 10.32.9.1/12 or net:10.40.0.0/24 (default: in the replicas' subnet).",
      transform: ArgumentParsers.address)
    var address: AddressArgument?

    @OptionGroup var settings: Settings

    func run() throws {
      var service = BalancedService(name: settings.name)
      service.address = address ?? .defaultSubnet
      try settings.send(service, isNew: true)
    }
  }

  struct Update: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Update a service; each option replaces its previous values.")

    @OptionGroup var settings: Settings

    func run() throws {
      let known = try settings.connection.daemon.call(API.balancedService, settings.name)
      try settings.send(known.service, isNew: false)
    }
  }

  /// Local, cluster-wide and Kubernetes services, encoded as one JSON array.
  struct Listing: Encodable {
    /// This host's exported and imported services.
    private let own: [PortForwardReport]
    private let imports: [ImportReport]
    private var balanced: [BalancedServiceReport] = []
    private var kubernetes: [KubernetesServiceReport] = []

    init(_ client: APIClient) throws(APIClientError) {
      own = try client.call(API.listServices)
      imports = try Self.imports(client)
      do {
        balanced = try client.call(API.listBalancedServices)
        kubernetes = try client.call(API.listKubernetesServices)
      } catch {
        // An older weftd may lack these endpoints.
        guard case .refused(404, _) = error else { throw error }
      }
    }

    /// Whether `name` refers to a cluster-wide service. A local service takes precedence.
    func isBalanced(_ name: String) -> Bool {
      balanced.contains { $0.service.name == name } && !own.contains { $0.service.name == name }
    }

    /// Whether `name` refers to an import for networks. Another host's comes last.
    func isImport(_ name: String) -> Bool {
      let isOther: Bool = isBalanced(name) || own.contains { $0.service.name == name }
      return imports.contains { $0.service.name == name && ($0.local || !isOther) }
    }

    func text(_ client: APIClient) -> String {
      let further: String = TextReport.paragraphs(
        imports.isEmpty ? "" : TextReport.text(ofImports: imports),
        balanced.isEmpty
          ? ""
          : TextReport.text(
            ofBalanced: balanced, names: .ofAddresses(client), showsHosts: StandardOutput.isTerminal
          ),
        kubernetes.isEmpty ? "" : TextReport.text(ofKubernetes: kubernetes))
      let first: String = own.isEmpty && !further.isEmpty ? "" : TextReport.text(ofServices: own)
      return TextReport.paragraphs(first, further)
    }

    func encode(to encoder: any Encoder) throws {
      var list = encoder.unkeyedContainer()
      try list.encode(contentsOf: own)
      try list.encode(contentsOf: balanced)
      try list.encode(contentsOf: kubernetes)
      try list.encode(contentsOf: imports)
    }
  }
}
