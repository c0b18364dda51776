// SPDX-License-Identifier: Apache-2.0

internal import ContainerComponents
internal import ContainerRuntimeAPI
internal import DockerPlugin
internal import FoundationEssentials
internal import HostAPI
internal import Policy

/// Reads a container from podman's files, because `podman inspect` blocks while it starts.
struct PodmanDatabase: Sendable {
  /// The fields of podman's container configuration that Weft uses.
  private struct Configuration: Decodable {
    let id: String
    struct Check: Decodable { let Test: [String]? }

    let name: String
    let labels: [String: String]?
    let rootfsImageID: String?
    /// `GRAPHROOT/DRIVER-containers/ID/userdata`.
    let staticDir: String
    let healthcheck: Check?
    /// A directory, or a keyword for the default file.
    let healthLogDestination: String?
    let CreateCommand: [String]?
    let pod: String?
    /// Whether this is the infra container, which owns its pod's namespaces.
    let pause: Bool?
    /// The container whose network namespace this container uses.
    let netNsCtr: String?
    /// The values of `--add-host`.
    let hostsAdd: [String]?
    let rootfsImageName: String?
    /// In the form of RFC 3339.
    let createdTime: String?
    /// The transport protocols, by port.
    let exposedPorts: [String: [String]]?
    let newPortMappings: [PortMapping]?
    let spec: Specification?
  }

  private struct Specification: Decodable { let hostname: String? }

  private struct PortMapping: Decodable {
    let number: UInt16
    /// The protocols, separated by commas.
    let transports: String
    let hostAddress: String?
    /// The number of consecutive ports.
    let range: UInt16?

    enum CodingKeys: String, CodingKey {
      case number = "container_port"
      case transports = "protocol"
      case hostAddress = "host_ip"
      case range
    }
  }

  private struct Pod: Decodable {
    let name: String
    let labels: [String: String]?
  }

  private struct State: Decodable {
    static let running: Int = 3
    static let paused: Int = 5
    static let stopping: Int = 8

    /// libpod's container status code, such as `State.running`.
    let state: Int
    let pid: Int32?
    let runDir: String?
    let startedTime: String?
    /// By network name; each has its `interfaces` by name.
    let networkStatus: [String: JSONValue]?
  }

  /// The names of the host that podman adds to each container's /etc/hosts.
  private static let hostNames: [String] = ["host.containers.internal", "host.docker.internal"]

  let request: PodmanLabelsRequest
  /// podman chooses one of these for `host-gateway`, after its network plugins have run.
  var hostAddresses: [String] = []

  /// A container, and the files that change with its state.
  struct Reading {
    /// An infra container has the name of its pod.
    let facts: ContainerFacts
    /// The paths of the database, its write-ahead log and the health log.
    let files: [String]
    /// Whether podman has truncated the health log to rewrite it.
    let isPartial: Bool
  }

  /// Returns nil if podman has no such container, as for another runtime or a build step.
  func read(lockSecondsMax: Int) throws(ServiceError) -> Reading? {
    for path in request.database.map({ [$0] }) ?? PodmanStorage.usualPaths
    where FileManager.default.fileExists(atPath: path) {
      do {
        let storage = try PodmanStorage(path: path, lockSecondsMax: lockSecondsMax)
        guard let records = try storage.container(request.container) else { continue }
        let container = try JSONCoding.decode(Configuration.self, from: records.configuration)
        let pod: Data? =
          container.pause == true ? try container.pod.flatMap(storage.podConfiguration) : nil
        return reading(
          container,
          called: try pod.map { try JSONCoding.decode(Pod.self, from: $0).name } ?? container.name,
          try JSONCoding.decode(State.self, from: records.state),
          try declaration(sharedWith: container, in: storage), from: path)
      } catch {
        throw ServiceError(.failed, "cannot read the container's labels from \(path): \(error)")
      }
    }
    return nil
  }

  /// Combines the labels of a container, its pod, and the other users of its network namespace.
  private func declaration(
    sharedWith container: Configuration, in storage: PodmanStorage
  ) throws -> ContainerDeclaration? {
    let pod: Pod? = try container.pod.flatMap(storage.podConfiguration).map {
      try JSONCoding.decode(Pod.self, from: $0)
    }
    let ofPod: ContainerDeclaration? = pod.flatMap {
      ContainerDeclaration(name: $0.name, labels: $0.labels ?? [:], image: [:])
    }
    // In a pod that shares no network, each container has its own namespace.
    let isInfra: Bool = container.pause == true
    let own: ContainerDeclaration? = isInfra ? ofPod : Self.declaration(of: container)
    var others: [ContainerDeclaration?] = isInfra ? [] : [ofPod]
    others += try Self.guests(of: request.container, in: storage).map(Self.declaration(of:))
    let name: String = (isInfra ? pod?.name : nil) ?? container.name
    let combined: ContainerDeclaration? = others.compactMap(\.self).reduce(own) {
      ($0 ?? ContainerDeclaration(name: name)).sharingNamespace(with: $1)
    }
    let added: [String] = container.hostsAdd ?? []
    guard combined != nil || !added.isEmpty else { return nil }
    var result: ContainerDeclaration = combined ?? ContainerDeclaration(name: name)
    let given: [String] = ExtraHosts(added, gateways: hostAddresses)?.names ?? []
    // Only a literal entry counts, as a wildcard such as `*.internal` must not open the host.
    let egress: String = result.labels?[NetworkLabels.Key.egress.rawValue]?.lowercased() ?? ""
    let listed: [Substring] = egress.split { ",:/".contains($0) || $0.isWhitespace }
    let implied: [String] = Self.hostNames.filter {
      listed.contains($0[...]) && !given.contains($0)
    }
    result.extraHosts = ExtraHosts(
      added + implied.map { "\($0):\(ExtraHosts.gateway)" }, gateways: hostAddresses)
    let bridges: [String] = (result.parsed?.bridges ?? []).compactMap(Self.bridge)
    result.bridgeInterfaces = bridges.isEmpty ? nil : bridges
    return result
  }

  /// Returns the other containers that use a container's network namespace.
  private static func guests(of id: String, in storage: PodmanStorage) throws -> [Configuration] {
    var (queue, seen, guests): ([String], Set<String>, [Configuration]) = ([id], [id], [])
    while let owner = queue.popLast() {
      for record in try storage.dependants(of: owner) {
        let user = try JSONCoding.decode(Configuration.self, from: record)
        guard user.netNsCtr == owner, seen.insert(user.id).inserted else { continue }
        guests.append(user)
        queue.append(user.id)
      }
    }
    return guests
  }

  /// Returns the interface of a bridge network, from the files of netavark or CNI.
  private static func bridge(ofNetwork name: String) -> String? {
    // A network has one of these files. Without either, its bridge stays closed.
    let netavark: JSONValue? = try? JSONValue(file: "/etc/containers/networks/\(name).json")
    let cni: JSONValue? = try? JSONValue(file: "/etc/cni/net.d/\(name).conflist")
    return netavark?["network_interface"].string ?? cni?["plugins"].elements.first?["bridge"].string
  }

  private static func declaration(of container: Configuration) -> ContainerDeclaration? {
    ContainerDeclaration(
      name: container.name, labels: container.labels ?? [:], image: imageLabels(of: container))
  }

  private func reading(
    _ container: Configuration, called name: String, _ state: State,
    _ declaration: ContainerDeclaration?,
    from path: String
  ) -> Reading {
    let log: HealthLog = Self.healthLog(of: container, state)
    let health: ContainerDeclaration.ReplicaState? =
      switch state.state {
      case State.stopping: .stopping
      case State.paused: .failing
      case State.running:
        log.status.map { ContainerDeclaration.ReplicaState(health: $0) ?? .starting }
      default: .starting
      }
    var facts = ContainerFacts(fullID: request.container, name: name, phase: .running)
    (facts.declaration, facts.process, facts.health) = (declaration, state.pid ?? 0, health)
    facts.closedPortsWarning = Self.closedPortsWarning(of: container, under: declaration?.parsed)
    return Reading(facts: facts, files: [path, "\(path)-wal", log.path], isPartial: log.isPartial)
  }

  private static func closedPortsWarning(
    of container: Configuration, under labels: NetworkLabels?
  ) -> String? {
    guard labels?.rules[.ingress] != nil else { return nil }
    var check = ClosedPortCheck(labels)
    for mapping in container.newPortMappings ?? [] {
      for transport in mapping.transports.split(separator: ",") {
        for port in PortRange(mapping.number, count: mapping.range ?? 1).numbers {
          check.add(port: "\(port)/\(transport)", publishedAt: mapping.hostAddress)
        }
      }
    }
    return check.warning
  }

  /// `status` is nil unless the container runs and has a health check.
  private typealias HealthLog = (path: String, status: String?, isPartial: Bool)

  private static func healthLog(of container: Configuration, _ state: State) -> HealthLog {
    var path: String = "\(state.runDir ?? container.staticDir)/../healthcheck.log"
    if let directory = container.healthLogDestination, directory.hasPrefix("/") {
      path = "\(directory)/\(container.id)-healthcheck.log"
    }
    guard state.state == State.running, container.healthcheck?.Test?.first ?? "NONE" != "NONE"
    else { return (path, nil, false) }
    // podman rewrites the log in place, so it may be incomplete.
    let status: String? = (try? JSONValue(file: path))?["Status"].string
    return (
      path, status ?? "starting", status == nil && FileManager.default.fileExists(atPath: path)
    )
  }

  /// Omits the labels that the command line repeats. Returns nil if the image is in another store.
  private static func imageLabels(of container: Configuration) -> [String: String]? {
    guard let image = container.rootfsImageID, !image.isEmpty else { return [:] }
    let containers: String = container.staticDir.split(separator: "/").dropLast(2)
      .joined(separator: "/")
    let key: String = Data("sha256:\(image)".utf8).base64EncodedString()
    let path: String = "/\(containers.dropLast("containers".count))images/\(image)/=\(key)"
    // Without the image's labels, none that grants something counts as the container's own.
    guard let document = try? JSONValue(file: path), document != .object([:]) else { return nil }
    guard case .object(let labels) = document["config"]["Labels"] else { return [:] }
    let typed: [String] = container.CreateCommand ?? []
    return labels.compactMapValues(\.string).filter {
      !typed.contains("\($0)=\($1)") && !typed.contains("--label=\($0)=\($1)")
    }
  }
}

// MARK: - The cluster's Docker socket

extension PodmanDatabase {
  /// A running container, and the state of its health log.
  struct Listed {
    var container: ListedContainer
    let healthLog: String
    /// Whether podman has truncated the health log to rewrite it.
    let isPartial: Bool
  }

  /// Returns the running containers in the namespaces of these attachments, which are by path.
  static func list(
    _ attachments: [String: [AttachmentReport]], in storage: PodmanStorage
  ) throws -> [Listed] {
    var listed: [Listed] = []
    for (path, id) in try storage.namespaceOwners(onlyShared: false) {
      guard let interfaces = attachments[path], let records = try storage.container(id) else {
        continue
      }
      let networks = try JSONCoding.decode(State.self, from: records.state).networkStatus ?? [:]
      let endpoints: [ListedContainer.Endpoint] = interfaces.flatMap { attachment in
        attachment.listedEndpoints(
          network: networks.first { $1["interfaces"][attachment.interface] != .null }?.key)
      }
      for user in try [id] + guests(of: id, in: storage).map(\.id) {
        guard var one = try running(user, in: storage) else { continue }
        one.container.endpoints = endpoints
        listed.append(one)
      }
    }
    return listed
  }

  private static func running(_ id: String, in storage: PodmanStorage) throws -> Listed? {
    guard let records = try storage.container(id) else { return nil }
    let state = try JSONCoding.decode(State.self, from: records.state)
    guard state.state == State.running else { return nil }
    let given = try JSONCoding.decode(Configuration.self, from: records.configuration)
    let exposed: [(UInt16?, [String])] =
      (given.exposedPorts ?? [:]).map { (UInt16($0), $1) }
      + (given.newPortMappings ?? []).map {
        ($0.number, $0.transports.split(separator: ",").map(String.init))
      }
    // The socket omits a time that it cannot read.
    let created: Date? = try? Date(given.createdTime ?? "", strategy: .iso8601)
    var container = ListedContainer(
      id: id, name: given.name, image: given.rootfsImageName ?? "",
      created: Int64(created?.timeIntervalSince1970 ?? 0),
      ports: exposed.flatMap { number, transports in
        transports.compactMap { transport in
          number.map { ListedContainer.Port($0, transport: transport) }
        }
      })
    container.labels = given.labels ?? [:]
    container.imageID = given.rootfsImageID.map { "sha256:\($0)" }
    container.hostname = given.spec?.hostname ?? String(id.prefix(DockerName.shortLength))
    container.createdAt = created?.timeIntervalSince1970
    // A container that has never run has no such time.
    let started: Date? = try? Date(state.startedTime ?? "", strategy: .iso8601)
    container.startedAt = started?.timeIntervalSince1970
    let check: HealthLog = healthLog(of: given, state)
    container.health = check.status.map { ListedContainer.Health(rawValue: $0) ?? .starting }
    return Listed(container: container, healthLog: check.path, isPartial: check.isPartial)
  }
}
