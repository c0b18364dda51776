// SPDX-License-Identifier: Apache-2.0

package import Config
internal import FoundationEssentials
internal import HostAPI
internal import MeshAPI
internal import TOML

/// `weftd --fall-back`: chooses between the host's files and the copy of the last valid ones.
package struct FallbackStart {
  /// The keys that name files which a tool may deliver after the configuration.
  private static let secretKeys: Set<String> = [
    "mesh.token_file", "mesh.password_file", "mesh.accepted_password_files", "mesh.key_file",
    "mesh.members_file",
  ]

  /// The only configuration that has a copy.
  package static let configurationPath: String = LaunchFiles.configuration

  package let configuration: Configuration
  /// Why the host's files were refused; nil if they apply.
  package let refusal: DaemonError?

  package init(_ loader: ConfigurationLoader, isServed: Bool) throws(DaemonError) {
    // On a disk that has become read-only, the copy may have missed a reload.
    let isCurrent: Bool = FileManager.default.isWritableFile(atPath: LastValidFiles.defaultPath)
    try self.init(copy: isCurrent ? LastValidFiles.read().flatMap(ConfigurationCopy.init) : nil) {
      (copy) throws(DaemonError) in
      let configuration: Configuration = try loader.read(copy: copy, isServed: isServed)
      // A main file that was cut short before its password is valid.
      try ClosedMeshGuard(configurationPath: loader.path, storePath: configuration.storePath)
        .check(configuration)
      return configuration
    }
  }

  /// `read` loads the copy, or the files if it gets none, and in both cases the secrets.
  init(
    copy: ConfigurationCopy?, read: (ConfigurationCopy?) throws(DaemonError) -> Configuration
  ) throws(DaemonError) {
    let refusal: DaemonError
    do throws(DaemonError) {
      let current: Configuration = try read(nil)
      if current.sources.isMainFileEmpty, copy?.files.sources.isMainFileEmpty == false {
        throw DaemonError(.configuration, "\(current.file) is empty")
      }
      self.init(configuration: current, refusal: nil)
      return
    } catch {
      guard error.code == .configuration else { throw error }
      refusal = error
    }
    guard let copy else { throw Self.failure([refusal], description: "\(refusal)") }
    do { self.init(configuration: try read(copy), refusal: refusal) } catch {
      // The lines of the copy's settings are not those of the files.
      let reasons: [String] = error.issues.map { "\($0.key): \($0.message)" }
      let reason: String = reasons.isEmpty ? "\(error)" : reasons.joined(separator: "; ")
      throw Self.failure(
        [refusal, error], description: "\(refusal)\nthe last valid files fail too: \(reason)")
    }
  }

  private init(configuration: Configuration, refusal: DaemonError?) {
    self.configuration = configuration
    self.refusal = refusal
  }

  /// A secret that is missing or half written gets the exit code after which the unit tries again.
  private static func failure(_ errors: [DaemonError], description: String) -> DaemonError {
    let awaitsSecret: Bool = errors.flatMap(\.issues).contains { secretKeys.contains($0.key) }
    return DaemonError(awaitsSecret ? .temporary : .configuration, description)
  }
}
