// SPDX-License-Identifier: Apache-2.0

package import APICore
package import ContainerRuntimeAPI
package import DNSAPI
package import HostNetwork
package import Inet
package import Policy

/// What a runtime says of a container at one moment.
package struct ContainerFacts: Sendable {
  package enum Phase: Sendable {
    case running, stopped
    /// The container is exiting, restarting or being removed. No event may tell the outcome.
    case changing
  }

  package enum RestartPolicy: String, Sendable {
    case always
    case unlessStopped = "unless-stopped"
    case onFailure = "on-failure"
  }

  /// The container's place on one of Docker's networks.
  package struct Endpoint: Sendable {
    package let network: String
    package var wish = AddressWish()
    /// Nil unless this host allocates the network's addresses.
    package var pool: NetworkPool?
    /// Nil, like `mac`, unless the container runs.
    package var prefix: IPv4Prefix?
    package var mac: MACAddress?
    package var hasFixedMAC: Bool = false
    /// The container's names on this network, with or without the domain.
    package var hostnames: [String] = []
    /// The aliases that the proxy hid from Docker, so that weftd answers them instead.
    package var withheldAliases: [String] = []

    package init(network: String) { self.network = network }
  }

  package let fullID: String
  /// The short ID, by which the reconciler knows containers.
  package let id: String
  package var name: String
  package var phase: Phase
  package var hasRun: Bool = true
  /// The PID, which distinguishes the container's runs.
  package var process: Int32 = 0
  /// The path of the network namespace; nil unless the container runs in one of its own.
  package var sandbox: String?
  package var endpoints: [Endpoint] = []
  /// Whether the container has the proxy's DNS settings, which every copy of it has too.
  package var hasProxySettings: Bool = false
  /// The image's name, without its registry and version.
  package var image: String = ""
  /// Whether Docker (since 29) names the container when it asks for an address.
  package var isNamedInRequests: Bool = false

  /// The addresses of `WEAVE_CIDR` or the proxy's network; nil if the container wants none.
  package var linkAddresses: Result<[AddressArgument]?, ServiceError> = .success(nil)
  /// The endpoint on the proxy's network. A copy of a container has that of the original.
  package var proxyEndpoint: DockerProxyEndpointOptions?
  package var hostsFile = DockerHostsFile(path: "", hostname: nil, domain: nil)
  /// The names for addresses that belong to no endpoint.
  package var hostnames: [String] = []
  package var hasMemberName: Bool = false
  package var networking = DockerNetworking(networks: [], servers: [])
  /// Whether the container asks Weft's resolver, and is on none of Weft's networks.
  package var asksResolverFromBridge: Bool = false

  package var declaration: ContainerDeclaration?
  /// The labels for selectors.
  package var labels: [String: String] = [:]
  /// The keys of the labels that come from the image.
  package var imageKeys: Set<String> = []
  /// The health check's result; nil without a check, when a replica is ready once it listens.
  package var health: ContainerDeclaration.ReplicaState?
  package var bindings: [RuntimePortBinding] = []
  package var closedPortsWarning: String?
  /// The names of the container's networks, by the interface that each would have as a bridge.
  package var bridges: [String: String] = [:]
  package var compose: ComposeService?

  /// The number of the signal that `docker stop` sends.
  package var stopSignal: String = "15"
  package var isRemovedOnExit: Bool = false
  package var restartPolicy: RestartPolicy?
  package var exitCode: Int = 0
  /// Docker 28 forgets this at any attempt to start the container.
  package var wasStoppedByUser: Bool = false
  /// See `IgnoredStops`.
  package var wasStoppedAfterFailure: Bool = false
  /// Why the last start failed; empty if it succeeded.
  package var startError: String = ""

  package init(fullID: String, name: String, phase: Phase) {
    (self.fullID, self.name, self.phase) = (fullID, name, phase)
    id = DockerName.short(fullID)
  }
}

/// What the stored settings of a Docker endpoint say about its address.
package struct AddressWish: Equatable, Sendable {
  /// The address that Docker asks for at each start.
  package var address: IPv4Address?
  /// The value of `AddressMark.option`.
  package var mark: String?
  /// Whether the proxy has seen the user give the address.
  package var isFixed: Bool

  package init(address: IPv4Address? = nil, options: [String: String] = [:]) {
    self.address = address
    (mark, isFixed) = (options[AddressMark.option], options[AddressMark.fixedOption] != nil)
  }
}

/// The addresses of a Docker network.
package struct NetworkPool: Equatable, Sendable {
  package let subnet: IPv4Prefix
  /// The part of the subnet from which addresses are allocated.
  package let range: IPv4Prefix
  /// Whether Docker lets an endpoint of this network name its address.
  package let acceptsMarks: Bool

  package init(subnet: IPv4Prefix, range: IPv4Prefix, acceptsMarks: Bool = true) {
    (self.subnet, self.range, self.acceptsMarks) = (subnet, range, acceptsMarks)
  }

  func prefix(of address: IPv4Address) -> IPv4Prefix {
    IPv4Prefix(address, clamping: subnet.length)
  }
}

/// A container's place in its Compose project.
package struct ComposeService: Sendable {
  let project: String
  let name: String
  /// The services of `depends_on`.
  let dependencies: [String]
  /// Whether the container writes to a volume, and no `weft.service` says that replicas are alike.
  let isStateful: Bool

  package init?(labels: [String: String], writesToVolume: Bool) {
    guard let project = labels["com.docker.compose.project"],
      let name = labels[ContainerDeclaration.composeServiceLabel]
    else { return nil }
    (self.project, self.name) = (project, name)
    // Each entry is SERVICE:CONDITION:RESTART.
    dependencies = labels["com.docker.compose.depends_on", default: ""].split(separator: ",")
      .map { String($0.prefix { $0 != ":" }) }
    isStateful = writesToVolume && labels[NetworkLabels.Key.service.rawValue] == nil
  }
}

extension ContainerDeclaration.ReplicaState {
  /// Converts the health status of Docker or podman; nil if the container has no check.
  package init?(health: String?) {
    switch health {
    case "starting": self = .starting
    case "healthy": self = .ready
    case "unhealthy": self = .failing
    default: return nil
    }
  }
}
