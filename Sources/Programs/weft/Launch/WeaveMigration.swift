// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import DNSAPI
import FoundationEssentials
import HostAPI
import Inet
import MeshAPI
import Posix

/// Migrates this host from a stopped Weave Net to Weft, and rolls it back.
struct WeaveMigration {
  /// The rollback journal, written before any change is made.
  private static let journalPath: String = "\(directory)/from-weave.json"
  private static let directory: String = "/var/lib/weft"
  /// The Weave router's database path on Kubernetes.
  private static let defaultDataPath: String = "/var/lib/weave/weave-netdata.db"

  private var migrationState = WeaveMigrationState()
  /// Descriptions of the inherited flags and password, for the summary.
  private var settings: [String] = []
  /// The peers that the Weave router was told to connect to.
  private(set) var peers: [PeerTarget] = []

  /// Whether a migration was started and not rolled back.
  static var hasBegun: Bool { Files.exists(journalPath) }

  /// Detects Weave Net and fills in unset options from its settings. Returns nil if there is
  /// nothing to migrate.
  init?(dataPath: String?, options: inout LaunchOptions) throws {
    let docker = DockerQueries(
      socketPath: GeneratedConfigFile(try options.docker()).texts(of: "docker.engine").first)
    let name: String = LaunchOptions.variable("WEAVE_CONTAINER_NAME") ?? "weave"
    let router: WeaveRouterSettings? =
      dataPath == nil ? try WeaveRouterSettings(docker.container(name)) : nil
    migrationState.dataPath =
      dataPath ?? [router?.dataPath ?? Self.defaultDataPath].first(where: Files.exists)
    let hasBridge: Bool = Files.exists("/proc/sys/net/ipv4/conf/\(WeaveMigrationState.bridge)")
    guard router != nil || migrationState.dataPath != nil || hasBridge else { return nil }

    let isChosen: Bool =
      options.password != nil || options.passwordFile != nil || options.noPassword
    if let router {
      options.fill(from: router.options)
      settings.append("the flags of the container \(name), except for --http-addr")
      if !isChosen, let password = router.options.password {
        options.password = password
        settings.append("its password")
      }
    }
    (migrationState.port, migrationState.mtu) = (options.port ?? migrationState.port, options.mtu)
    migrationState.known = try docker.running()
    migrationState = try DaemonTasks.surveyWeave.run(migrationState)
    guard router != nil || isChosen else {
      throw ValidationError(
        "this host has a stopped Weave Net whose flags are not known: pass its original flags with "
          + "--password-file or --no-password, or pass --no-weave")
    }
    if let typed = options.ipallocRange, let range = migrationState.range,
      IPv4Prefix(typed) != range
    {
      throw ValidationError("Weave Net has divided \(range): give that as --ipalloc-range")
    }
    options.name = options.name ?? migrationState.name?.description
    options.ipallocRange = options.ipallocRange ?? migrationState.range?.description
    options.mtu = migrationState.mtu
    peers =
      migrationState.dataPath == nil
      ? router?.peers ?? [] : migrationState.peers.compactMap { PeerTarget($0) }
  }

  /// A human-readable summary of the migration.
  var lines: [String] {
    func list(_ items: [some Any]) -> String { items.map { "\($0)" }.joined(separator: " ") }
    var taken: [String] = settings
    if let name = migrationState.name { taken.append("its name \(name)") }
    if !peers.isEmpty { taken.append("its peers \(list(peers))") }
    if let range = migrationState.range, let path = migrationState.dataPath {
      taken.append("its share of \(range), from \(path)")
    }
    if !migrationState.exposed.isEmpty {
      taken.append("the host's addresses \(list(migrationState.exposed))")
    }
    taken += migrationState.tunnels.map { "the UDP port of \($0), which is set down" }
    for pair in migrationState.containers.map(\.pair) {
      taken.append(
        "\(pair.interface) of \(pair.container ?? pair.netns) with \(list(pair.addresses))")
    }
    var lines: [String] = ["Taking over from Weave Net:"] + taken.map { "  \($0)" }
    if !migrationState.strays.isEmpty {
      lines.append("Left on its bridge: \(list(migrationState.strays)).")
    }
    if migrationState.dataPath == nil {
      lines.append("Its data file was not found; its address ranges will be recovered from peers.")
    }
    return lines.map { TextTable.printable($0) }
  }

  /// Migrates the host and calls `start`, rolling back on any failure.
  func execute(for service: DaemonLauncher, start: () throws -> Void) throws {
    let files: [(path: String, bytes: [UInt8]?)] = try [
      GeneratedConfigFile.path, StagedConfiguration.passwordPath,
    ]
    .map { ($0, try FileIO.read($0)) }
    try FileIO.makeDirectory(Self.directory, mode: 0o700)
    try FileIO.replace(
      Self.journalPath, by: Array(try JSONCoding.printable(migrationState)), mode: 0o600)
    do {
      try DaemonTasks.takeOverWeave.run(.init(path: Self.journalPath))
      try start()
    } catch {
      try? LaunchFailure.reportingErrors {
        let isWritten: Bool = try FileIO.read(GeneratedConfigFile.path) != files[0].bytes
        let back = Result { try Self.giveBack(file: isWritten ? GeneratedConfigFile.path : nil) }
        for (path, bytes) in files {
          if let bytes {
            try FileIO.replace(
              path, by: bytes, mode: path == GeneratedConfigFile.path ? 0o644 : 0o600)
          } else {
            try? FileManager.default.removeItem(atPath: path)
          }
        }
        try back.get()
        print("Everything is given back to Weave Net.")
      }
      throw error
    }
    finish(service.client)
  }

  /// Moves containers and addresses back to the Weave bridge. weftd must be stopped; `file` is its
  /// configuration.
  static func giveBack(file: String?) throws {
    try DaemonTasks.giveBackToWeave.run(.init(path: journalPath, configuration: file))
    for path in [ClosedMeshRecord.defaultPath, LastValidFiles.defaultPath, journalPath] {
      Files.remove(path)
    }
  }

  /// Runs the steps that need a running daemon. Their failure does not trigger a rollback.
  private func finish(_ client: APIClient) {
    for prefix in migrationState.exposed {
      do { _ = try client.call(API.expose, ExposeHostRequest(addresses: [.address(prefix)])) } catch
      {
        StandardError.write("weft: \(error); run 'weft expose \(prefix)' later")
      }
    }
    // Ignore errors: the namespace name may be an invalid hostname, or DNS may be disabled.
    for pair in migrationState.containers.map(\.pair) where pair.netns.hasPrefix("/run/netns/") {
      _ = try? client.call(
        API.addNames, DNSRecordRequest(container: String(pair.netns.trimmingPrefix("/run/netns/"))))
    }
  }
}

extension LaunchOptions {
  /// Fills in unset options from the Weave router's flags.
  ///
  /// Skips paths, which refer to its container, and `--http-addr`, which would give all local users
  /// Weft's more powerful API.
  fileprivate mutating func fill(from router: LaunchOptions) {
    let texts: [WritableKeyPath<LaunchOptions, String?>] = [
      \.trustedSubnets, \.host, \.name, \.nickname, \.ipallocRange, \.ipallocDefaultSubnet,
      \.ipallocInit, \.dnsDomain, \.dnsListenAddress, \.statusAddr, \.logLevel,
    ]
    let numbers: [WritableKeyPath<LaunchOptions, Int?>] = [\.port, \.connLimit, \.mtu, \.dnsTtl]
    for key in texts where self[keyPath: key] == nil { self[keyPath: key] = router[keyPath: key] }
    for key in numbers where self[keyPath: key] == nil { self[keyPath: key] = router[keyPath: key] }
    noDiscovery = noDiscovery || router.noDiscovery
    noDns = noDns || router.noDns
  }
}
