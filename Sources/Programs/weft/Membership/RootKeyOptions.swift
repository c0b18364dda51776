// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import FoundationEssentials
import HostAPI
import MeshAPI

/// The options of commands that sign with the root key and publish the result through a member.
struct RootKeyOptions: ParsableArguments {
  static let defaultPath: String = "\(GeneratedConfigFile.directory)/root.key"

  @Option(
    help: ArgumentHelp(
      "The root key file, or - for standard input (default: WEFT_ROOT_KEY, or \(defaultPath)).",
      valueName: "path"), completion: .file())
  var rootKey: String?

  @OptionGroup var daemon: DaemonSocketOptions

  var path: String { rootKey ?? LaunchOptions.variable("WEFT_ROOT_KEY") ?? Self.defaultPath }

  /// Returns a task with the root key and, unless `isOffline`, the member's roster.
  func task(
    _ operation: KeyTask.Operation, isOffline: Bool = false, newKey: String? = nil
  ) throws -> KeyTask {
    if !isOffline, path == Self.defaultPath, !FileManager.default.fileExists(atPath: path),
      (try? GeneratedConfigFile.read())?.usesKeys != true, !daemon.client.isServed()
    {
      throw LaunchFailure("this host is in no cluster: run 'weft init' first", code: .unavailable)
    }
    let roster: RosterReport? = isOffline ? nil : try daemon.call(API.roster)
    if let roster { try finishReplacement(in: roster, newKey: newKey) }
    guard path != Self.defaultPath || FileManager.default.fileExists(atPath: path) else {
      let holder: HostReport? = (try? daemon.client.call(API.listHosts))?.first(where: \.holdsRoot)
      let elsewhere: String =
        holder.flatMap { $0.isLocal ? nil : "run this command on \($0.nickname), or " } ?? ""
      throw LaunchFailure(
        "the root key is not in \(path): \(elsewhere)give a copy with --root-key FILE")
    }
    var task = KeyTask(operation, secret: try KeyTask.readSecret(path))
    task.roster = roster
    return task
  }

  /// Numbered files with this name hold a new root key until the member has accepted that key.
  static func stagingPath(for path: String) -> String { "\(path).new" }

  /// Puts the current root key in its place, if a replacement was interrupted.
  private func finishReplacement(in roster: RosterReport, newKey: String?) throws {
    for target in Set([path, Self.defaultPath, newKey ?? path]) {
      for staged in FileIO.numberedNames(after: Self.stagingPath(for: target)) {
        guard let secret = try? KeyTask.readSecret(staged) else { continue }
        var task = KeyTask(.checkRoot, secret: secret)
        task.roster = roster
        guard try DaemonTasks.keys.run(task).error == nil else { continue }
        try FileIO.setAside(target)
        try FileIO.move(staged, to: target)
        StandardError.write(
          "weft: a replacement of the root key was interrupted. The new key is now in \(target): "
            + "renew your backup with 'weft root backup FILE'.")
      }
    }
  }

  func publish(_ result: KeyTask.Result) throws {
    try daemon.call(API.publishRecords, PublishRecordsRequest(records: result.records))
  }
}

extension DaemonSocketOptions {
  /// Polls the members, prints which ones lack the latest records, and returns all hosts.
  @discardableResult
  func reportDelivery(otherwise consequence: String) throws -> [HostReport] {
    var (hosts, late): ([HostReport], [HostReport]) = ([], [])
    _ = try DaemonLauncher.wait(seconds: 1) {
      hosts = try call(API.listHosts)
      late = hosts.filter { $0.state == .member && $0.isInSync != true }
      return !late.contains(where: \.isReachable)
    }
    print(
      late.isEmpty
        ? "All members have heard."
        : "Not heard yet: \(late.nicknames). Until they reach another member, \(consequence).")
    return hosts
  }
}

extension [HostReport] {
  var nicknames: String { TextTable.printable(map(\.nickname).joined(separator: ", ")) }

  func with(ids: [String]) -> [HostReport] { filter { $0.id.map(ids.contains) == true } }
}
