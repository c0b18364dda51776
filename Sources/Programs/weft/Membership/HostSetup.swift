// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import FoundationEssentials
import HostAPI
import IPAMAPI
import MeshAPI
import Posix
import StatusAPI

/// Configures this host for keys: the steps that `weft init` and `weft join` share.
struct HostSetup {
  /// The configuration before any change; nil if there is none, or only the package's.
  let file: GeneratedConfigFile?
  let service: DaemonLauncher
  /// The status before any change; nil if weftd was not running.
  let status: StatusReport?
  /// Whether containers or peers may depend on the current settings.
  let isInUse: Bool
  /// The configuration to restore on failure, even the package's; nil if there was no file.
  private let original: GeneratedConfigFile?

  /// Takes the launch lock, and stops a daemon that has been reset.
  init() throws {
    try DaemonLauncher.takeTurn()
    original = try GeneratedConfigFile.read()
    service = DaemonLauncher(socketPath: (original ?? GeneratedConfigFile([])).socketPath)
    let current: StatusReport? = try? service.client.call(API.status)
    // Stopping completes a reset.
    let isReset: Bool = current?.allocation?.phase == .left
    if isReset { _ = try service.stop() }
    status = isReset ? nil : current
    file = original?.isPackageDefault == true && status == nil ? nil : original
    if status == nil, file?.isEdited == false {
      isInUse = try DaemonTasks.hasAddresses.run("\(DaemonLauncher.logDirectory)/weft.db")
    } else {
      isInUse = file != nil
    }
  }

  private var directory: String { InstalledHost(file: file).keysDirectory }

  var membership: MembershipReport? { (try? service.client.call(API.status))?.mesh?.membership }

  var hasCertificate: Bool { InstalledHost(file: file).isMember }

  /// Whether a reload can add keys, which needs a running daemon that has only a password.
  private var canReload: Bool { status?.mesh?.encrypted == true && status?.mesh?.membership == nil }

  /// Returns the configuration with keys. A host in use keeps its file, apart from the flags given.
  func configuration(
    _ options: LaunchOptions, peers: [PeerTarget], defaults: [String: String]
  ) throws -> GeneratedConfigFile {
    guard options.password == nil, options.passwordFile == nil, !options.noPassword else {
      throw ValidationError(
        "keys need no password; to migrate a cluster that has one, run this command on a host that "
          + "is already launched")
    }
    guard status == nil || file != nil else {
      throw LaunchFailure(
        "weftd is not using \(GeneratedConfigFile.path): set mesh.token_file in its configuration")
    }
    var entries: [GeneratedConfigFile.Entry] = try options.settings()
    guard status == nil || entries.isEmpty && !options.hasOtherChoices else {
      throw LaunchFailure("weftd is already running: omit the settings, or run 'weft stop' first")
    }
    let kept: GeneratedConfigFile? = isInUse ? file : nil
    if kept == nil || options.namesDocker { entries += try options.docker() }
    if kept == nil || options.keepSource != nil { entries += options.firewall(after: nil) }
    let targets: [PeerTarget] = (kept?.peers ?? []).filter { !peers.contains($0) } + peers
    let isOpenCluster: Bool = status?.mesh.map { !$0.encrypted && $0.peers > 1 } ?? false
    let mesh: [GeneratedConfigFile.Entry?] = [
      .list("mesh", "peers", peers.isEmpty ? nil : targets.map(\.description)),
      .text("mesh", "keys_directory", directory),
      .plain("mesh", "accept_open_peers", isOpenCluster ? true : nil),
    ]
    var result: GeneratedConfigFile = kept ?? GeneratedConfigFile([])
    for entry in entries + mesh.compactMap(\.self) { result = result.setting(entry) }
    result = result.yielding()
    let present: [String] = result.values.map(\.key)
    for (key, value) in defaults.sorted(by: <) where !present.contains(key) {
      result = result.setting(key, to: value)
    }
    return result
  }

  /// Returns the default for `underlay.interface`, which a host in use does not get.
  func underlay(_ options: LaunchOptions, towards peers: [PeerTarget]) -> [String: String] {
    guard !isInUse, options.interface == nil else { return [:] }
    let found = UnderlayDetection.interface(towards: options.host.map { [$0] } ?? peers.map(\.host))
    return found.map { ["underlay.interface": TOMLString.quoted($0)] } ?? [:]
  }

  /// Throws if the host has the state of another role. A limited host must not keep a full
  /// member's records, and its own addresses and policies must not enter the cluster. An ephemeral
  /// host must own no range.
  func checkRole(of token: KeyTask.Result) throws {
    var former = KeyTask.Result()
    if let file: [UInt8] = try FileIO.read("\(directory)/\(KeyFiles.membership)") {
      former = try KeyTask(.readMembership, secret: file).run()
    }
    guard token.role != former.role else { return }
    let store: String =
      file?.texts(of: "store.path").first ?? "\(DaemonLauncher.logDirectory)/weft.db"
    guard try hasCertificate || status != nil || DaemonTasks.hasAddresses.run(store) else { return }
    throw LaunchFailure(
      "the token is for \(token.role), and this host "
        + "has the state of another role: stop its containers, "
        + "and run 'weft reset --force' first")
  }

  func install(_ new: GeneratedConfigFile) throws {
    guard new != file else { return }
    try StagedConfiguration(file: new, password: nil, old: file, isQuiet: isInUse || file == nil)
      .validateAndInstall()
  }

  /// Runs weftd with the token and then `confirm`. Any failure restores the previous state.
  func enrol(token: String, with new: GeneratedConfigFile, confirm: () throws -> Void) throws {
    try FileIO.makeDirectory(GeneratedConfigFile.directory, mode: 0o755)
    try FileIO.makeDirectory(DaemonLauncher.logDirectory, mode: 0o700)
    try FileIO.makeDirectory(directory, mode: 0o700)
    // A daemon with keys would rewrite its files.
    if status?.mesh?.membership != nil { _ = try service.stop() }
    let paths: [String] = [
      KeyFiles.token, KeyFiles.membership, KeyFiles.limited, KeyFiles.ephemeral, KeyFiles.hostKey,
    ].map { "\(directory)/\($0)" }
    let backups: [String?] = try paths.map(FileIO.setAside)
    let record: [UInt8]? = try FileIO.read(ClosedMeshRecord.defaultPath)
    var isInstalled: Bool = false
    var hasAdditions: Bool = false
    do {
      try FileIO.replace(paths[0], by: Array(token.utf8), mode: 0o600)
      if GeneratedConfigFile.isManaged {
        hasAdditions = try (original ?? GeneratedConfigFile(text: "")).supplement(toMatch: new)
      } else {
        try install(new)
      }
      isInstalled = true
      try activate()
      try confirm()
    } catch {
      if hasAdditions { Files.remove(GeneratedConfigFile.additionsPath) }
      if isInstalled { try deactivate() }
      for (path, backup) in zip(paths, backups) {
        try? FileManager.default.removeItem(atPath: path)
        if let backup { try FileIO.move(backup, to: path) }
      }
      if let record {
        try? FileIO.replace(ClosedMeshRecord.defaultPath, by: record, mode: 0o600)
      } else {
        try? FileManager.default.removeItem(atPath: ClosedMeshRecord.defaultPath)
      }
      if !service.client.isServed() {
        // The unit must not fall back to the configuration that was just undone.
        if isInstalled { Files.remove(LastValidFiles.defaultPath) }
        if status != nil { try service.start() }
      }
      throw error
    }
    for case let backup? in backups { try? FileManager.default.removeItem(atPath: backup) }
  }

  private func activate() throws {
    guard canReload else {
      if status != nil { print("Restarting weftd.") }
      _ = try service.stop()
      if status == nil, DockerProxyLauncher.isRunning { try DockerProxyLauncher.stop() }
      return try service.start()
    }
    try service.reload()
    guard DaemonLauncher.wait(seconds: 10, until: { membership != nil }) else {
      throw LaunchFailure(
        "weftd did not load the keys: check that the running weftd is upgraded, and see "
          + service.logLocation,
        quoting: ((try? service.client.call(API.status))?.problems ?? []).joined(separator: "\n"))
    }
  }

  private func restoreFile() throws {
    if let original {
      try FileIO.replace(GeneratedConfigFile.path, by: Array(original.text.utf8), mode: 0o644)
    } else {
      try FileManager.default.removeItem(atPath: GeneratedConfigFile.path)
    }
  }

  private func deactivate() throws {
    if !GeneratedConfigFile.isManaged { try restoreFile() }
    if canReload {
      try service.reload()
      _ = DaemonLauncher.wait(seconds: 10) { membership == nil }
    } else {
      _ = try service.stop()
    }
  }

  /// Starts the Docker proxy and prints the daemon's state.
  func finish(startsAtBoot: Bool) throws {
    let new: GeneratedConfigFile = try GeneratedConfigFile.read() ?? GeneratedConfigFile([])
    if status == nil || !startsAtBoot { try service.setStartAtBoot(startsAtBoot) }
    if new.proxySettings != nil { try DockerProxyLauncher.start() }
    try LaunchSummary(file: new, service: service).show()
  }
}

extension KeyTask.Result {
  /// The kind of host that a token or a membership file is for.
  var role: String {
    isLimited == true
      ? "a limited host" : isEphemeral == true ? "an ephemeral host" : "a full member"
  }
}
