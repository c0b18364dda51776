// SPDX-License-Identifier: Apache-2.0

import APIClient
import ContainerRuntimeAPI
import DNSAPI
import DockerClient
import FoundationEssentials
import HTTP
import HostAPI
import Inet
import Policy
import Posix

/// Rewrites container creation requests and connects the new container to the overlay.
struct ContainerCreateInterceptor {
  /// The replacement body to forward to Docker.
  struct RewrittenRequest {
    let body: [UInt8]
    /// Whether to connect the created container to the `ProxyNetwork`.
    let isJoining: Bool
    /// Added to the response, for the client to show.
    var warnings: [String] = []
  }

  /// The fields of `docker inspect` that the proxy uses.
  private struct InspectResponse: Decodable {
    struct Configuration: Decodable {
      let Hostname: String?
      let Domainname: String?
      let Env: [String]?
    }

    struct Settings: Decodable {
      struct Endpoint: Decodable {}

      let Networks: [String: Endpoint]?
    }

    let Name: String
    let Config: Configuration
    let NetworkSettings: Settings
  }

  let settings: ProxySettings
  private let docker: DockerClient
  /// A lock file for network creation, as concurrent requests make duplicates before Docker 25.
  private let lockPath: String

  init(_ settings: ProxySettings, lockPath: String) {
    self.settings = settings
    self.lockPath = lockPath
    docker = settings.docker
  }

  /// Rewrites a creation request. Returns nil to forward it unchanged.
  func change(_ message: BufferedHTTPMessage) throws(DockerError) -> RewrittenRequest? {
    guard let request = ContainerCreateRequest(target: message.head.target, body: message.content)
    else { return nil }
    do { _ = try NetworkLabels(request.labels) } catch { throw DockerError(400, error.description) }
    if let rewritten = try attach(request, of: message) { return rewritten }
    if request.sharesNamespace,
      let key = [NetworkLabels.Key.allow, .egress, .bandwidth].first(where: {
        request.labels[$0.rawValue] != nil
      })
    {
      throw DockerError(
        400,
        "the label \(key.rawValue) cannot restrict a container that uses the network of another "
          + "container; move the label to that container")
    }
    guard let key = NetworkLabels.Key.allCases.first(where: { request.labels[$0.rawValue] != nil })
    else { return nil }
    let warning: String = "the label \(key.rawValue) has no effect without a Weft network"
    return RewrittenRequest(body: message.content, isJoining: false, warnings: [warning])
  }

  private func attach(
    _ request: ContainerCreateRequest, of message: BufferedHTTPMessage
  ) throws(DockerError) -> RewrittenRequest? {
    var request: ContainerCreateRequest = request
    guard let networks = request.networks, let isOnOverlay = try hasOverlay(among: networks)
    else { return nil }
    let isAsked: Bool = request.environment.contains { $0.hasPrefix("WEAVE_CIDR=") }
    if isAsked, try Self.pollEntries(in: request.environment) == nil { return nil }
    // User-defined networks isolate containers, and attaching them all to the overlay would undo
    // that.
    let isJoining: Bool = isAsked || settings.attachesAll && networks == ["bridge"]
    guard isJoining || isOnOverlay else {
      guard settings.attachesAll, request.isOnComposeDefaultNetwork else { return nil }
      // Compose may still connect the container to a second network, which is a Weft network.
      let advice: String =
        "the project's default network is not attached to Weft; to attach it, add this line to "
        + "the Compose file: networks: {default: {driver: \(settings.driver)}}"
      return RewrittenRequest(body: message.content, isJoining: false, warnings: [advice])
    }
    var warnings: [String] = isJoining && networks.contains("bridge") ? bridgeWarnings() : []
    let declaration = ContainerDeclaration(name: "", labels: request.labels, image: [:])
    warnings += [declaration?.unknownKeysWarning, request.closedPortsWarning].compactMap(\.self)
    warnings += SharedBridgeCheck(settings).warnings(joining: networks, labels: request.labels)
    warnings += SharedProjectCheck(settings).warnings(joining: networks, labels: request.labels)
    for (network, name) in request.interfaceNames
    where !DockerInterfaceName.isUsable(name, networkCount: networks.count) {
      guard try hasOverlay(among: [network]) == true else { continue }
      warnings.append(
        "interface_name \(name) is ignored on \(network), because Docker numbers the names eth0, "
          + "eth1 and so on itself; use a name like lan0")
    }
    request.markOwnLabels(nonce: .random(in: .min ... .max))
    if let domain = try domain(), settings.setsResolver {
      request.put(resolver: OverlayDNS.resolverAddress, hasFallback: settings.hasDNSFallback)
      request.withholdServiceAliases(where: ReplicaInterceptor(settings).withholds)
      request.rewriteEndpoints(ReplicaInterceptor(settings).removingServiceLinks)
      let options: [String] = settings.defaultResolverOptions
      let timeoutWarning: String? = request.raiseResolverTimeout(defaultOptions: options)
      warnings += [
        timeoutWarning, request.ndotsWarning(defaultOptions: options),
        request.statefulService.flatMap { secondVolumeWarning(for: $0, in: networks) },
      ].compactMap(\.self)
      if isJoining {
        let network = ProxyNetwork(docker, driver: settings.driver)
        request.putHostName(in: domain, remapsUsers: try network.remapsUsers())
        request.put(label: DockerProxyEndpointOptions.label)
      }
    }
    if isOnOverlay {
      warnings += request.markEndpoints(
        with: EndpointMarker(settings), nonce: .random(in: .min ... .max))
    }
    return (try? JSONCoding.compact(request.body)).map {
      RewrittenRequest(body: Array($0), isJoining: isJoining, warnings: warnings)
    }
  }

  /// Returns a warning if the service already runs on another host, where it has other data.
  private func secondVolumeWarning(for service: String, in networks: Set<String>) -> String? {
    let client = APIClient(socketPath: settings.daemonSocket, timeout: .seconds(5))
    // The lookups only serve a warning, so their errors must not fail the creation.
    let subnets: [IPv4Prefix] = networks.compactMap { try? docker.network($0) }
      .filter { $0.Driver == settings.driver }.flatMap(\.subnets)
    let found: [IPv4Address] = ((try? client.call(API.lookUp, service)) ?? [])
      .compactMap { IPv4Address($0) }.filter { address in subnets.contains { $0.contains(address) }
      }
    guard !found.isEmpty, let own = try? client.call(API.listAttachments).flatMap(\.addresses),
      let other = found.first(where: { address in !own.contains { $0.address == address } })
    else { return nil }
    return
      "\(service) already runs on another host, at \(other), and this container gets a separate "
      + "volume. If that is unwanted, remove it with 'compose rm -sf \(service)', and start other "
      + "services with 'up --no-deps'"
  }

  private func bridgeWarnings() -> [String] {
    let options: [String: String]? = try? docker.network("bridge")?.Options
    guard options?["com.docker.network.bridge.enable_icc"] == "false" else { return [] }
    return ["Docker's icc=false does not apply to Weft; use 'weft policy' or WEAVE_CIDR=none"]
  }

  /// Returns the body of Docker's response with further warnings; nil to forward it unchanged.
  static func adding(_ warnings: [String], to body: [UInt8]) -> [UInt8]? {
    guard !warnings.isEmpty, var response = try? JSONCoding.decode(JSONValue.self, from: Data(body))
    else { return nil }
    response["Warnings"] = .list(response["Warnings"].elements + warnings.map { .text($0) })
    return try? Array(JSONCoding.compact(response))
  }

  private static func pollEntries(
    in environment: [String]
  ) throws(DockerError) -> [AddressArgument]? {
    do { return try DockerAttachRequest.addresses(in: ["WEAVE_CIDR="] + environment) } catch {
      throw DockerError(400, error.description)
    }
  }

  /// Whether any network is a Weft overlay. Returns nil if one is missing or uses the `host` or
  /// `null` driver.
  private func hasOverlay(among networks: some Sequence<String>) throws(DockerError) -> Bool? {
    var isFound: Bool = false
    for name in networks where name != "bridge" {
      guard let network: DockerClient.Network = try docker.network(name),
        network.Driver != "host", network.Driver != "null"
      else { return nil }
      let isOurs: Bool = network.Driver == settings.driver || network.Driver.hasPrefix("weft-swarm")
      if isOurs, network.Options?["parent"] == nil { isFound = true }
    }
    return isFound
  }

  /// Returns the DNS domain without its trailing dot; nil if weftd does not serve DNS on port 53.
  private func domain() throws(DockerError) -> String? {
    let client = APIClient(socketPath: settings.daemonSocket)
    do {
      guard try client.call(API.dnsAddressAndPort).hasSuffix(":53") else { return nil }
      return try client.call(API.domain).split(separator: ".").joined(separator: ".")
    } catch {
      if case .refused(404, _) = error { return nil }
      throw DockerError(
        503, "\(error); for a container without Weft run: eval $(weft env --restore)")
    }
  }

  /// Connects the newly created container to the overlay, and removes the container if that fails.
  func join(_ answer: BufferedHTTPMessage) throws(DockerError) {
    let created: JSONValue? = try? JSONCoding.decode(JSONValue.self, from: Data(answer.content))
    guard let identifier = created?["Id"].string, DockerName.isIdentifier(identifier) else {
      throw DockerError(502, "Docker's response has no container ID")
    }
    // Since Docker 28.0 (API 1.48), the namespace is created before endpoints join.
    let version: String = answer.head.values(of: "api-version").first ?? ""
    let isLate: Bool = Int(version.trimmingPrefix("1.")).map { $0 < 48 } ?? false
    do { try join(identifier, hasLateNamespace: isLate) } catch {
      _ = try? docker.send("DELETE", "/containers/\(identifier)?v=1")
      throw error
    }
  }

  private func join(_ identifier: String, hasLateNamespace: Bool) throws(DockerError) {
    // Inspect, because the image may set WEAVE_CIDR and Docker may have generated the name.
    guard let container: InspectResponse = try docker.get("/containers/\(identifier)/json"),
      let addresses = try Self.pollEntries(in: container.Config.Env ?? [])
    else { return }
    let network = ProxyNetwork(docker, driver: settings.driver)
    var root: String? = try network.dataRoot()
    if root == nil {
      let lock: FileDescriptor? = try? .locking(lockPath, isWaiting: true)
      root = try network.dataRoot()
      if root == nil { root = try network.create() }
      _ = consume lock
    }
    // Docker refuses to configure an interface whose subnet overlaps another's.
    let isOnOverlay: Bool? = try hasOverlay(among: (container.NetworkSettings.Networks ?? [:]).keys)
    let endpoint = DockerProxyEndpointOptions(
      container: identifier, addresses: addresses,
      name: String(container.Name.trimmingPrefix("/")),
      hosts: DockerHostsFile(
        path: "\(root ?? "")/containers/\(identifier)/hosts",
        hostname: container.Config.Hostname, domain: container.Config.Domainname),
      isMoved: hasLateNamespace && isOnOverlay != true)
    try network.connect(identifier, options: endpoint.options)
    if container.NetworkSettings.Networks?["bridge"] != nil { try leaveDisabledBridge(identifier) }
  }

  /// With `dockerd --bridge none`, starting a container on the default bridge disables all of the
  /// container's networks for good.
  private func leaveDisabledBridge(_ identifier: String) throws(DockerError) {
    guard try docker.network("bridge") == nil else { return }
    let request: JSONValue = .object(["Container": .text(identifier), "Force": .flag(true)])
    do { _ = try docker.send("POST", "/networks/bridge/disconnect", request) } catch {
      throw DockerError(
        500, "the container cannot leave Docker's disabled bridge: \(error.message); use --network")
    }
  }
}
