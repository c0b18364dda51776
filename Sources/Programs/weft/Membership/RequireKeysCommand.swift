// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import FoundationEssentials
import MeshAPI

struct RequireKeysCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "require-keys",
    abstract: "Finish a migration to keys: stop accepting the password or open peers.",
    discussion: """
      Run this on every host, once all hosts have joined. Removes mesh.password_file, \
      mesh.accepted_password_files and mesh.accept_open_peers from \(GeneratedConfigFile.path) and \
      reloads weftd. Traffic between members is not interrupted.

      EXAMPLES
        weft require-keys

      EXIT CODES
        0     success
        1     a peer has no key yet, or this host is not a member
        64    usage error
        69    weftd is not responding
        77    permission denied: run as root
      """)

  @Flag(help: "Continue although peers without a key will be disconnected.")
  var force: Bool = false

  func run() throws {
    let host = try HostSetup()
    let hosts: [HostReport]
    do { hosts = try host.service.client.call(API.listHosts) } catch {
      throw ErrorReporter.exit(error)
    }
    guard let old = host.file, host.membership?.state == .member else {
      throw LaunchFailure("this host is not a member: see 'weft status'")
    }
    let keyless: [HostReport] = hosts.filter { $0.state == .withoutKey }
    guard keyless.isEmpty || force else {
      throw LaunchFailure(
        "no key yet on \(keyless.nicknames): run 'weft join' there, or add --force to disconnect "
          + "these hosts")
    }
    let keys: [String] = ["password_file", "accepted_password_files", "accept_open_peers"]
    let new: GeneratedConfigFile =
      GeneratedConfigFile.isManaged ? old : keys.reduce(old) { $0.setting("mesh.\($1)", to: nil) }
    if let key = keys.first(where: { ![[], ["false"]].contains(new.texts(of: "mesh.\($0)")) }) {
      throw LaunchFailure(
        "mesh.\(key) is set in \(GeneratedConfigFile.folderPath), or in a linked or read-only "
          + "file: delete the key there, and run the command again")
    }
    try host.install(new)
    try host.service.reload()
    guard DaemonLauncher.wait(seconds: 10, until: { host.membership?.migration == nil }) else {
      throw LaunchFailure(
        "weftd still accepts the password: remove WEFT_PASSWORD and WEAVE_PASSWORD from its "
          + "environment and restart weftd")
    }
    try? FileManager.default.removeItem(atPath: StagedConfiguration.passwordPath)
    print("This host now accepts only members.")
    let others: [HostReport] = hosts.filter { !$0.isLocal && $0.requiresKeys == false }
    if !others.isEmpty { print("Also run 'weft require-keys' on \(others.nicknames).") }
  }
}
