// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ControlClient
import FoundationEssentials
import Inet
import Reports

/// The move of this host from a stopped Weave Net to Weft, and back.
struct WeaveMigration {
  /// What was taken over; written before anything is changed.
  private static let journalPath: String = "\(directory)/from-weave.json"
  private static let directory: String = "/var/lib/weft"
  /// Where a router in Kubernetes has its file.
  private static let defaultDataPath: String = "/var/lib/weave/weave-netdata.db"

  private var migrationState = WeaveMigrationState()
  /// What is said of the flags and the password.
  private var settings: [String] = []
  /// Whom the router dialled.
  private(set) var peers: [PeerTarget] = []

  /// Whether something was taken over and not given back.
  static var hasBegun: Bool { exists(journalPath) }

  /// Looks for Weave Net, and sets the options that nobody has set as it had them.
  init?(dataPath: String?, options: inout LaunchOptions) throws {
    let docker = DockerQueries(
      socketPath: GeneratedConfigFile(try options.docker()).texts(of: "docker.engine").first)
    let name: String = LaunchOptions.variable("WEAVE_CONTAINER_NAME") ?? "weave"
    let router: WeaveContainer? = dataPath == nil ? try WeaveContainer(docker.container(name)) : nil
    migrationState.dataPath =
      dataPath ?? [router?.dataPath ?? Self.defaultDataPath].first(where: Self.exists)
    let hasBridge: Bool = Self.exists("/proc/sys/net/ipv4/conf/\(WeaveMigrationState.bridge)")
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
    migrationState = try Self.errand(.survey).answer(
      about: Array(try JSONCoding.compact(migrationState)))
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

  /// What is taken over, for people.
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

  /// Takes it over and has weftd started; if anything fails, all is given back.
  func execute(for service: DaemonService, start: () throws -> Void) throws {
    let files: [(path: String, bytes: [UInt8]?)] = try [
      GeneratedConfigFile.path, StagedConfiguration.passwordPath,
    ]
    .map { ($0, try WholeFile.read($0)) }
    try WholeFile.makeDirectory(Self.directory, mode: 0o700)
    try WholeFile.replace(
      Self.journalPath, by: Array(try JSONCoding.compact(migrationState)), mode: 0o600)
    do {
      try Self.errand(.take).run([Self.journalPath])
      try start()
    } catch {
      try? LaunchFailure.reportingErrors {
        let isWritten: Bool = try WholeFile.read(GeneratedConfigFile.path) != files[0].bytes
        let back = Result { try Self.giveBack(file: isWritten ? GeneratedConfigFile.path : nil) }
        for (path, bytes) in files {
          if let bytes {
            try WholeFile.replace(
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

  /// Puts containers and addresses back on the bridge; weftd has run with `file`, and has ended.
  static func giveBack(file: String?) throws {
    try errand(.giveBack).run([journalPath] + [file].compactMap(\.self))
    try? FileManager.default.removeItem(atPath: journalPath)
  }

  /// What takes a running daemon, and is no reason to go back.
  private func finish(_ client: ControlClient) {
    for prefix in migrationState.exposed {
      do { _ = try client.call(API.expose, ExposeRequest(addresses: [.address(prefix)])) } catch {
        StandardError.write("weft: \(error); run 'weft expose \(prefix)' later")
      }
    }
    // Not every namespace is called as a host may be, and not every host keeps names.
    for pair in migrationState.containers.map(\.pair) where pair.netns.hasPrefix("/run/netns/") {
      _ = try? client.call(
        API.addNames, NameRequest(container: String(pair.netns.trimmingPrefix("/run/netns/"))))
    }
  }

  private static func errand(_ step: WeaveMigrationState.Step) -> DaemonSubtask {
    DaemonSubtask(
      name: step.rawValue,
      failure: step == .giveBack
        ? "the rollback to Weave Net is incomplete; fix this error and run 'weft stop --to-weave':"
        : "cannot migrate from Weave Net (--no-weave skips the migration):")
  }

  private static func exists(_ path: String) -> Bool {
    FileManager.default.fileExists(atPath: path)
  }
}

extension LaunchOptions {
  /// Takes a router's flags where there are none.
  ///
  /// Not its paths, which are those of its container, nor the address of its API: ours can do more,
  /// and every user of the host could.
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
