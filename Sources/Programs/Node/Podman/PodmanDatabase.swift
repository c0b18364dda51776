// SPDX-License-Identifier: Apache-2.0

internal import ControlAPI
internal import DockerPlugin
internal import FoundationEssentials
internal import IPAM
internal import Policy
internal import Reports
internal import Store

/// Reads a container from podman's files, because `podman inspect` blocks while it starts.
struct PodmanDatabase: Sendable {
  /// The fields of podman's container configuration that Weft uses.
  private struct Configuration: Decodable {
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
  }

  private struct State: Decodable {
    static let running: Int = 3
    static let paused: Int = 5
    static let stopping: Int = 8

    let state: Int
    let pid: Int32?
    let runDir: String?
  }

  private static let query: String =
    "SELECT c.JSON, s.JSON FROM ContainerConfig c JOIN ContainerState s USING (ID) WHERE c.ID = ?"

  let request: PodmanLabelsRequest

  /// A container, and the files that change with its state.
  struct Reading {
    let declaration: ContainerDeclaration?
    let observation: ReplicaTracker.Observation
    let files: [String]
    /// Whether podman has truncated the health log to rewrite it.
    var isPartial: Bool = false
  }

  /// Returns nil if podman has no such container, as for another runtime or a build step.
  func read() throws(ServiceError) -> Reading? {
    for path in request.database.map({ [$0] }) ?? Self.usualPaths
    where FileManager.default.fileExists(atPath: path) {
      do {
        let values: [Data] = try records(in: path)
        guard values.count == 2 else { continue }
        return reading(
          try JSONCoding.decode(Configuration.self, from: values[0]),
          try JSONCoding.decode(State.self, from: values[1]), from: path)
      } catch {
        throw ServiceError(.failed, "cannot read the container's labels from \(path): \(error)")
      }
    }
    return nil
  }

  private static var usualPaths: [String] {
    let roots: [String] = values(of: "graphroot", in: "storage") + ["/var/lib/containers/storage"]
    // A transient store is in the temporary directory.
    let others: [String] = ["static_dir", "tmp_dir"].flatMap { values(of: $0, in: "containers") }
    return roots.flatMap { ["\($0)/db.sql", "\($0)/libpod/bolt_state.db"] }
      + (others + ["/run/libpod"]).map { "\($0)/bolt_state.db" }
  }

  private static func values(of key: String, in file: String) -> [String] {
    ["/etc", "/usr/share"].compactMap { folder in
      let data: Data? = FileManager.default.contents(atPath: "\(folder)/containers/\(file).conf")
      let line: Substring? = String(decoding: data ?? Data(), as: UTF8.self).split(separator: "\n")
        .first { $0.drop(while: \.isWhitespace).hasPrefix(key) }
      return line?.split { $0 == "\"" || $0 == "'" }.dropFirst().first.map(String.init)
    }
  }

  /// Returns the container's configuration and state. podman before 4.8 creates a BoltDB file.
  private func records(in path: String) throws -> [Data] {
    guard !path.hasSuffix(".sql") else {
      return try ForeignDatabase.values(of: Self.query, for: request.container, at: path).map {
        Data($0)
      }
    }
    let file = try BoltFile(Array(Data(contentsOf: URL(filePath: path))))
    guard let bucket = try file.values(in: "ctr")[request.container] else { return [] }
    let values: [String: ArraySlice<UInt8>] = try file.values(of: bucket)
    return ["config", "state"].compactMap { values[$0].map { Data($0) } }
  }

  private func reading(_ container: Configuration, _ state: State, from path: String) -> Reading {
    let typed: [String] = container.CreateCommand ?? []
    let image: [String: String]? = Self.imageLabels(of: container)?.filter {
      !typed.contains("\($0)=\($1)") && !typed.contains("--label=\($0)=\($1)")
    }
    let declaration = ContainerDeclaration(
      name: container.name, labels: container.labels ?? [:], image: image)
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
