// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Config
internal import FoundationEssentials
internal import Inet
internal import Logging
internal import MeshAPI
internal import Posix
internal import Store

/// Maintains the `ClosedMeshRecord`, and keeps a host that has one, or that is not set up, from
/// starting an open mesh.
///
/// Only a starting daemon can judge this: `weftd --check` does not see a password in the daemon's
/// environment.
struct ClosedMeshGuard: Sendable {
  private let configurationPath: String
  private let file: PrivateFile

  init(configurationPath: String, storePath: String) {
    self.configurationPath = configurationPath
    let isDefault: Bool = configurationPath == LaunchFiles.configuration
    file = PrivateFile(isDefault ? ClosedMeshRecord.defaultPath : "\(storePath).closed")
  }

  func check(_ configuration: Configuration) throws(DaemonError) {
    guard configuration.isOpenByDefault else { return }
    let isDefault: Bool = configurationPath == LaunchFiles.configuration
    let text: String? = Files.text(configurationPath, limit: Configuration.fileLengthMax)
    let record: ClosedMeshRecord? =
      isDefault ? LaunchFiles.closedMesh(beside: text) : ClosedMeshRecord.read(file.path)
    guard let record else { return try PackagedFile.check(configuration, text: text) }
    let keys: String? = record.keysDirectory.map { "the keys in \($0) (mesh.keys_directory)" }
    let password: String? = record.passwordFile.map { "the password in \($0) (mesh.password_file)" }
    let list: String? = record.membersFile.map { "the members in \($0) (mesh.members_file)" }
    let lost: String = keys ?? list ?? password ?? "a password (WEFT_PASSWORD)"
    var remedy: String = "restore that setting"
    if let path: String = record.keysDirectory ?? record.passwordFile,
      !FileManager.default.fileExists(atPath: path)
    {
      let other: String = keys == nil ? "weft launch --password-file FILE" : "weft join"
      remedy = "\(path) is missing too, so restore it from a backup or run '\(other)'"
    }
    let command: String =
      isDefault ? " or run 'weft launch --no-password' (on Kubernetes, delete \(file.path))" : ""
    throw DaemonError(
      .configuration,
      """
      \(configurationPath): this host last ran with \(lost), and would now accept any host: \
      \(remedy); for an open mesh, set mesh.accept_open_peers = true\(command)
      """)
  }

  /// Records the running configuration. A full disk must not keep the network down.
  func record(_ configuration: Configuration, logger: Logger) {
    guard configuration.hasMesh else { return }
    guard configuration.mesh.isEncrypted else { return forget() }
    var current = ClosedMeshRecord(
      keysDirectory: configuration.mesh.keysPath, passwordFile: configuration.mesh.passwordFile)
    current.membersFile = configuration.mesh.membersFile
    let range: String? = configuration.ipam.range.map {
      if case .network(let network) = $0 { "\(network)" } else { "" }
    }
    let ipam: [String: String?] = [
      "range": range, "default_subnet": configuration.ipam.defaultSubnet.map { "\($0)" },
      "ipv6_prefix": configuration.ipam.ipv6Prefix.map { "\($0)" },
    ]
    current.ipam = ipam.compactMapValues { $0 }
    guard current != ClosedMeshRecord.read(file.path) else { return }
    do { try file.write(Array(try JSONCoding.compact(current))) } catch {
      logger.warning("a lost configuration could open the mesh", metadata: ["problem": "\(error)"])
    }
  }

  func forget() { file.remove() }
}
