// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import DockerClient
import FoundationEssentials
import HostAPI
import MeshAPI

/// The settings of the Weave router's container, which Docker keeps after `weave stop`.
struct WeaveRouterSettings {
  /// The router's flags, including the password.
  private(set) var options: LaunchOptions
  /// The peers on the router's command line.
  private(set) var peers: [PeerTarget] = []
  /// The expected host path of the router's database.
  private(set) var dataPath: String?

  /// Parses `docker inspect` output. Returns nil if the container is not a Weave router.
  init?(_ container: JSONValue) throws {
    var words: [String] = container["Args"].elements.compactMap(\.string)
    guard container["Path"].string?.hasSuffix("weaver") == true else { return nil }
    guard container["State"]["Running"] != .flag(true) else {
      throw LaunchFailure(
        "Weave Net is running on this host: run 'weave stop' first, or add --no-weave")
    }
    // Extract the password first, so that no parse error can print it.
    let password: String? =
      Self.remove("--password", from: &words)
      ?? container["Config"]["Env"].elements.compactMap(\.string)
      .last { $0.hasPrefix("WEAVE_PASSWORD=") }.map { String($0.drop { $0 != "=" }.dropFirst()) }
    let file: String = (Self.remove("--db-prefix", from: &words) ?? "/weavedb/weave") + "data.db"
    for flag in [
      "--no-dns", "--no-discovery", "--resume", "--no-default-ipalloc", "--without-dns",
      "--rewrite-inspect",
    ] {
      words = words.filter { $0 != "\(flag)=false" }.map { $0 == "\(flag)=true" ? flag : $0 }
    }
    // ArgumentParser rejects an empty value in the form --flag=.
    words = words.flatMap {
      $0.hasPrefix("--") && $0.hasSuffix("=") ? [String($0.dropLast()), ""] : [$0]
    }
    do {
      let launch: LaunchCommand = try LaunchCommand.parse(words)
      options = launch.options
      peers = try ObsoleteFlags.peers(among: launch.words, options: &options, isQuiet: true)
    } catch {
      throw LaunchFailure(
        "cannot migrate Weave Net's flags; pass your own, with --weave-data:",
        code: .configuration, quoting: LaunchCommand.message(for: error))
    }
    options.password = password?.isEmpty == false ? password : nil
    for mount in container["Mounts"].elements {
      guard let inside = mount["Destination"].string, let outside = mount["Source"].string,
        file.hasPrefix("\(inside)/")
      else { continue }
      dataPath = outside + file.dropFirst(inside.count)
    }
  }

  /// Removes all occurrences of an option and returns its last value.
  private static func remove(_ option: String, from words: inout [String]) -> String? {
    var value: String?
    while let index = words.firstIndex(where: { $0 == option || $0.hasPrefix("\(option)=") }) {
      let word: String = words.remove(at: index)
      let isApart: Bool = word == option && index < words.count
      value = isApart ? words.remove(at: index) : String(word.dropFirst(option.count + 1))
    }
    return value
  }
}

/// The Docker Engine API queries needed for migration.
struct DockerQueries {
  /// The path of Docker's API socket; nil without Docker.
  let socketPath: String?

  /// Inspects a container; `.null` if it does not exist or the request fails.
  func container(_ name: String) -> JSONValue {
    (try? get("/containers/\(FormParameters.encoded(name))/json")) ?? .null
  }

  /// Returns the running containers that have their own network namespace.
  func running() throws -> [WeaveMigrationState.RunningContainer] {
    try get("/containers/json").elements.compactMap(\.["Id"].string).compactMap { identifier in
      let found: JSONValue = try get("/containers/\(FormParameters.encoded(identifier))/json")
      guard case .integer(let process) = found["State"]["Pid"], process > 0,
        let sandbox = found["NetworkSettings"]["SandboxKey"].string, !sandbox.isEmpty
      else { return nil }
      return WeaveMigrationState.RunningContainer(
        identifier: String(identifier.prefix(DockerName.shortLength)),
        namespace: "/proc/\(process)/ns/net", sandbox: sandbox)
    }
  }

  /// Returns `.null` if Docker is not running or responds with 404.
  private func get(_ path: String) throws -> JSONValue {
    guard let socketPath else { return .null }
    let docker = DockerClient(socketPath: socketPath, timeout: .seconds(10))
    guard docker.mayConnect, APIClient(socketPath: socketPath).isServed() else { return .null }
    do { return try docker.get(path) ?? .null } catch {
      throw LaunchFailure("cannot list Docker's containers: launch again when `docker ps` works")
    }
  }
}
