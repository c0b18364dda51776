// SPDX-License-Identifier: Apache-2.0

internal import ContainerRuntimeAPI
internal import DockerPlugin
internal import FoundationEssentials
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
  }

  /// The names of the host that podman adds to each container's /etc/hosts.
  private static let hostNames: [String] = ["host.containers.internal", "host.docker.internal"]

  let request: PodmanLabelsRequest
  /// podman chooses one of these for `host-gateway`, after its network plugins have run.
  var hostAddresses: [String] = []

  /// A container, and the files that change with its state.
  struct Reading {
    let declaration: ContainerDeclaration?
    let observation: ReplicaTracker.Observation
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
        return reading(
          container, try JSONCoding.decode(State.self, from: records.state),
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
    var (queue, seen): ([String], Set<String>) = ([request.container], [request.container])
    while let owner = queue.popLast() {
      for record in try storage.dependants(of: owner) {
        let user = try JSONCoding.decode(Configuration.self, from: record)
        guard user.netNsCtr == owner, seen.insert(user.id).inserted else { continue }
        others.append(Self.declaration(of: user))
        queue.append(user.id)
      }
    }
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

  /// Returns the interface of a bridge network, from the files of netavark or CNI.
  private static func bridge(ofNetwork name: String) -> String? {
    let netavark: JSONValue? = try? JSONValue(file: "/etc/containers/networks/\(name).json")
    let cni: JSONValue? = try? JSONValue(file: "/etc/cni/net.d/\(name).conflist")
    return netavark?["network_interface"].string ?? cni?["plugins"].elements.first?["bridge"].string
  }

  private static func declaration(of container: Configuration) -> ContainerDeclaration? {
    let typed: [String] = container.CreateCommand ?? []
    let image: [String: String]? = imageLabels(of: container)?.filter {
      !typed.contains("\($0)=\($1)") && !typed.contains("--label=\($0)=\($1)")
    }
    return ContainerDeclaration(name: container.name, labels: container.labels ?? [:], image: image)
  }

  private func reading(
    _ container: Configuration, _ state: State, _ declaration: ContainerDeclaration?,
    from path: String
  ) -> Reading {
    var log: String = "\(state.runDir ?? container.staticDir)/../healthcheck.log"
    if let directory = container.healthLogDestination, directory.hasPrefix("/") {
      log = "\(directory)/\(request.container)-healthcheck.log"
    }
    var isPartial: Bool = false
    var health: ContainerDeclaration.ReplicaState?
    switch state.state {
    case State.stopping: health = .stopping
    case State.paused: health = .failing
    case State.running where container.healthcheck?.Test?.first ?? "NONE" == "NONE": break
    case State.running:
      let status: String? = (try? JSONValue(file: log))?["Status"].string
      isPartial = status == nil && FileManager.default.fileExists(atPath: log)
      health = .init(health: status) ?? .starting
    default: health = .starting
    }
    return Reading(
      declaration: declaration,
      observation: .init(
        declaration, namespaces: [request.netns], process: state.pid ?? 0, health: health),
      files: [path, "\(path)-wal", log], isPartial: isPartial)
  }

  /// Returns nil if the image is in another store.
  private static func imageLabels(of container: Configuration) -> [String: String]? {
    guard let image = container.rootfsImageID, !image.isEmpty else { return [:] }
    let containers: String = container.staticDir.split(separator: "/").dropLast(2)
      .joined(separator: "/")
    let key: String = Data("sha256:\(image)".utf8).base64EncodedString()
    let path: String = "/\(containers.dropLast("containers".count))images/\(image)/=\(key)"
    guard let document = try? JSONValue(file: path), document != .object([:]) else { return nil }
    guard case .object(let labels) = document["config"]["Labels"] else { return [:] }
    return labels.compactMapValues(\.string)
  }
}
