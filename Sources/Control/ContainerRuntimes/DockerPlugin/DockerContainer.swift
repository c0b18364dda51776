// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import ContainerRuntimeAPI
import DNSAPI
import DockerClient
import DockerProxy
import HostNetwork
import Inet
import Policy

/// The fields of `docker inspect` that Weft uses.
struct DockerContainer: Decodable, Sendable {
  struct RunState: Decodable {
    /// 0 if the container is not running.
    let Pid: Int32
    /// Whether Docker is about to restart the container.
    let Restarting: Bool?
    /// The error from the last failed start.
    let Error: String?
    let ExitCode: Int?
    let Status: String?
    let Paused: Bool?
    let Health: HealthState?
    let StartedAt: String?
  }

  struct HealthState: Decodable { let Status: String? }

  struct Configuration: Decodable {
    let Hostname: String?
    let Domainname: String?
    let Image: String?
    let Env: [String]?
    let Labels: [String: String]?
    /// The value of `--mac-address`.
    let MacAddress: String?
    let StopSignal: String?
    /// Keyed by port and protocol, such as `80/tcp`.
    let ExposedPorts: [String: JSONValue]?
  }

  struct HostConfiguration: Decodable {
    struct Policy: Decodable { let Name: String? }

    let RestartPolicy: Policy?
    let NetworkMode: String?
    /// The value of `--dns`.
    let Dns: [String]?
    let ExtraHosts: [String]?
    let AutoRemove: Bool?
  }

  struct Settings: Decodable {
    let SandboxKey: String?
    let Networks: [String: Endpoint]?
    /// Keyed by container port and protocol, such as `80/tcp`.
    let Ports: [String: [HostPort]?]?
  }

  struct HostPort: Decodable {
    let HostIp: String?
    let HostPort: String?
  }

  struct Mount: Decodable {
    let `Type`: String?
    let RW: Bool?
  }

  /// The value of `--ip`.
  struct RequestedAddress: Decodable { let IPv4Address: String? }

  struct Endpoint: Decodable {
    let IPAddress: String?
    let MacAddress: String?
    /// The value of `--mac-address` since Docker 25. Only Docker's files have it.
    let DesiredMacAddress: String?
    let IPPrefixLen: UInt8?
    let GlobalIPv6Address: String?
    let GlobalIPv6PrefixLen: UInt8?
    let NetworkID: String?
    let EndpointID: String?
    let GwPriority: Int?
    let Aliases: [String]?
    let DNSNames: [String]?
    /// Each is `CONTAINER:ALIAS`.
    let Links: [String]?
    let IPAMConfig: RequestedAddress?
    let DriverOpts: [String: String]?

    var prefix: IPv4Prefix? { IPv4Prefix("\(IPAddress ?? "")/\(IPPrefixLen ?? 0)") }
    var requestedAddress: IPv4Address? { IPv4Address(IPAMConfig?.IPv4Address ?? "") }
    var ipv6: IPv6Prefix? { IPv6Prefix("\(GlobalIPv6Address ?? "")/\(GlobalIPv6PrefixLen ?? 0)") }
    var withheldAliases: [String] { ServiceAliases.withheld(in: DriverOpts ?? [:]) }
  }

  let Id: String
  let Name: String
  var Created: String?
  let Image: String?
  let HostsPath: String?
  var ResolvConfPath: String?
  let Mounts: [Mount]?
  let State: RunState
  let Config: Configuration
  let HostConfig: HostConfiguration
  let NetworkSettings: Settings
  /// Only Docker's files have this.
  let HasBeenManuallyStopped: Bool?

  /// The label that lists extra DNS names, separated by commas or whitespace.
  private static let label: String = "weft.names"

  /// The ID as shown by `docker ps`.
  var shortIdentifier: String { String(Id.prefix(DockerName.shortLength)) }

  var hasRun: Bool { State.StartedAt?.hasPrefix("0001") != true }

  /// The container name without Docker's leading slash.
  var name: String { String(Name.drop { $0 == "/" }) }

  /// The endpoint options stored by the proxy. A cloned container has the original's options.
  var proxyEndpoint: DockerProxyEndpointOptions? {
    NetworkSettings.Networks?[DockerProxyEndpointOptions.network]?.DriverOpts.flatMap(
      DockerProxyEndpointOptions.init)
  }

  /// Whether the container is running in its own network namespace.
  var hasNamespace: Bool {
    let mode = HostConfig.NetworkMode ?? ""
    return State.Pid > 0 && mode != "host" && !mode.hasPrefix("container:")
  }

  /// The number of the signal that `docker stop` sends.
  var stopSignal: String {
    let numbers: [Substring: Int] = [
      "HUP": 1, "INT": 2, "QUIT": 3, "USR1": 10, "USR2": 12, "WINCH": 28, "PWR": 30, "RTMIN+3": 37,
    ]
    let name: Substring = (Config.StopSignal ?? "").uppercased().trimmingPrefix("SIG")
    return "\(Int(name) ?? numbers[name] ?? 15)"
  }

  /// The ports of `--publish`, as Docker has allocated them.
  var bindings: [RuntimePortBinding] {
    let transports: [Substring: UInt8] = ["tcp": 6, "udp": 17, "sctp": 132]
    var bindings: [RuntimePortBinding] = []
    for (key, hostPorts) in (NetworkSettings.Ports ?? [:]).sorted(by: { $0.key < $1.key }) {
      let parts: [Substring] = key.split(separator: "/")
      guard parts.count == 2, let port = UInt16(parts[0]), let transport = transports[parts[1]]
      else { continue }
      for host in hostPorts ?? [] {
        guard let address = UnderlayAddress(host.HostIp ?? ""),
          let hostPort = UInt16(host.HostPort ?? "")
        else { continue }
        bindings.append(
          .init(hostAddress: address, hostPort: hostPort, containerPort: port, transport: transport)
        )
      }
    }
    return bindings
  }

  func closedPortsWarning(under labels: NetworkLabels?) -> String? {
    var check = ClosedPortCheck(labels)
    for (port, hostPorts) in NetworkSettings.Ports ?? [:] {
      for host in hostPorts ?? [] { check.add(port: port, publishedAt: host.HostIp) }
    }
    return check.warning
  }

  /// The DNS servers from `--dns`.
  var servers: [UnderlayAddress] { (HostConfig.Dns ?? []).compactMap { UnderlayAddress($0) } }

  /// The search list of a running container, which Docker has taken from one of several sources.
  var searchDomains: [String] {
    guard hasNamespace, let path: String = ResolvConfPath else { return [] }
    return ResolverConfiguration(path: path).searchDomains
  }

  /// By network name, the lower-case names that Docker's DNS server resolves to this container.
  var localNames: [String: Set<String>] {
    let own: [String] = [name, shortIdentifier, Config.Hostname ?? name]
    // Docker resolves no names on its default bridge.
    return (NetworkSettings.Networks ?? [:]).filter { $0.key != "bridge" }.mapValues { endpoint in
      Set((own + (endpoint.Aliases ?? [])).map { $0.lowercased() })
    }
  }

  var exposedPorts: [ListedContainer.Port] {
    (Config.ExposedPorts ?? [:]).keys.compactMap { key in
      let parts: [Substring] = key.split(separator: "/")
      guard parts.count == 2, let number = UInt16(parts[0]) else { return nil }
      return ListedContainer.Port(number, transport: String(parts[1]))
    }
  }

  /// Whether the container uses Weft's resolver, and is on no Weft network (`ours`).
  func asksResolver(outside ours: [String: Bool]) -> Bool {
    let isJoining: Bool = State.Pid == 0 && Config.Labels?[DockerProxyEndpointOptions.label] != nil
    guard !isJoining else { return false }
    let networks: [String: Endpoint] = NetworkSettings.Networks ?? [:]
    return servers.contains(UnderlayAddress(OverlayDNS.resolverAddress))
      && networks.allSatisfy { name, endpoint in
        // Before the first start, a network may be referenced by name only.
        guard let identifier = endpoint.NetworkID, !identifier.isEmpty else {
          return name == "bridge"
        }
        return ours[identifier] == nil
      }
  }

  /// Returns the container name, explicit hostname, `weft.names` label and network aliases.
  /// `domain` must end in a dot.
  func names(on network: (key: String, value: Endpoint)?, in domain: String?) -> [String] {
    let aliases: [String] = network.map { self.aliases(of: $0.value, in: $0.key) } ?? []
    let labelled = Config.Labels?[Self.label]?.split { $0 == "," || $0.isWhitespace } ?? []
    var hostname = [Config.Hostname, Config.Domainname].compactMap(\.self).filter { !$0.isEmpty }
    // The proxy derived this hostname from the container name, which may have changed since.
    if let first = proxyEndpoint?.name, let domain, hostname == [first, String(domain.dropLast())] {
      hostname = []
    }
    let bare: [String] = network != nil && hostname.count == 2 ? [hostname[0]] : []
    return [name, hostname.joined(separator: ".")] + bare + labelled.map(String.init) + aliases
  }

  var isReplica: Bool {
    let labels: [String: String] = Config.Labels ?? [:]
    return labels["com.docker.compose.oneoff"].map { $0 == "False" }
      ?? (labels[NetworkLabels.Key.service.rawValue] != nil)
  }

  /// When Compose replaces a project's network, it reconnects the containers without their aliases.
  /// Such a container keeps the name of its service.
  private func aliases(of endpoint: Endpoint, in network: String) -> [String] {
    let given: [String] = endpoint.withheldAliases + (endpoint.Aliases ?? [])
    guard Set(given).isSubset(of: [shortIdentifier, Config.Hostname ?? ""]),
      let labels = Config.Labels, labels["com.docker.compose.oneoff"] == "False",
      let project = labels["com.docker.compose.project"], network.hasPrefix("\(project)_"),
      let service = labels[ContainerDeclaration.composeServiceLabel]
    else { return given }
    return [service]
  }
}

extension DockerContainer {
  private struct ConfigurationFile: Decodable {
    let ID: String
    let Name: String
    let State: RunState
    let Config: Configuration
    let NetworkSettings: Settings
    let HasBeenManuallyStopped: Bool?
  }

  /// Reads the files in a container's directory, because a start blocks the container's inspection.
  init?(directory: String) {
    func read<Value: Decodable>(_ name: String) -> Value? {
      FileManager.default.contents(atPath: "\(directory)/\(name)").flatMap {
        // The format is private to Docker, and every caller can do without the files.
        try? JSONCoding.decode(Value.self, from: $0)
      }
    }
    guard let file: ConfigurationFile = read("config.v2.json"),
      let host: HostConfiguration = read("hostconfig.json")
    else { return nil }
    self.init(
      Id: file.ID, Name: file.Name, Image: nil, HostsPath: nil, Mounts: nil, State: file.State,
      Config: file.Config, HostConfig: host, NetworkSettings: file.NetworkSettings,
      HasBeenManuallyStopped: file.HasBeenManuallyStopped)
  }
}
