// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ControlClient
import FoundationEssentials
import Reports

/// The container in which `weave launch` has run the router; Docker keeps it after `weave stop`.
struct WeaveContainer {
  /// Its flags, with the password.
  private(set) var options: LaunchOptions
  /// The peers of its command line.
  private(set) var peers: [PeerTarget] = []
  /// Where its file would be on the host.
  private(set) var dataPath: String?

  /// Reads what `docker inspect` says; nil if that is about something else.
  init?(_ container: JSONValue) throws {
    var words: [String] = container["Args"].elements.compactMap(\.string)
    guard container["Path"].string?.hasSuffix("weaver") == true else { return nil }
    guard container["State"]["Running"] != .flag(true) else {
      throw LaunchFailure(
        "Weave Net is running on this host: run 'weave stop' first, or add --no-weave")
    }
    // Before anything is parsed, so that no complaint has it.
    let password: String? =
      Self.remove("--password", from: &words)
      ?? container["Config"]["Env"].elements.compactMap(\.string)
      .last { $0.hasPrefix("WEAVE_PASSWORD=") }.map { String($0.drop { $0 != "=" }.dropFirst()) }
    let file: String = (Self.remove("--db-prefix", from: &words) ?? "/weavedb/weave") + "data.db"
    for flag in ["--no-dns", "--no-discovery", "--resume", "--no-default-ipalloc", "--without-dns"]
    {
      words = words.filter { $0 != "\(flag)=false" }.map { $0 == "\(flag)=true" ? flag : $0 }
    }
    // The parser takes no empty value behind a sign.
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

  /// Takes an option out of a command line; returns its last value.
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

/// Questions to this host's Docker.
struct DockerQueries {
  /// Nil without Docker.
  let socketPath: String?

  /// What it says of a container; null if there is none, or no answer.
  func container(_ name: String) -> JSONValue {
    (try? get("/containers/\(FormParameters.encoded(name))/json")) ?? .null
  }

  /// Those that run in a network namespace of their own.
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

  /// Null if Docker does not run, or knows no such thing.
  private func get(_ path: String) throws -> JSONValue {
    guard let socketPath, ControlClient(socketPath: socketPath).isServed() else { return .null }
    let exchange = HTTPExchange(
      socketPath: socketPath, timeout: .seconds(10), responseLengthMax: JSONValue.fileLengthMax)
    let answer: HTTPClientResponse? = try? exchange.send("GET", path)
    if answer?.status == 404 { return .null }
    guard let answer, answer.status == 200,
      let value = try? JSONCoding.decode(JSONValue.self, from: Data(answer.body))
    else {
      throw LaunchFailure("cannot list Docker's containers: launch again when `docker ps` works")
    }
    return value
  }
}
