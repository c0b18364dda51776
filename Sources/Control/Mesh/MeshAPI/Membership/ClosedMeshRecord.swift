// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials

/// Records that weftd last ran with keys or a password, so that the loss of the configuration does
/// not open the mesh. It holds no secret. Field names are part of the storage format.
package struct ClosedMeshRecord: Codable, Equatable, Sendable {
  /// The record of /etc/weft/weft.toml. It ignores `store.path`, which is lost with that file.
  package static let defaultPath: String = "/var/lib/weft/weft.db.closed"

  package let keysDirectory: String?
  /// Nil if the password came from the environment, or if there was none.
  package let passwordFile: String?
  /// `mesh.members_file`, if the members were listed there.
  package var membersFile: String?
  /// The keys of `[ipam]` that decide addresses. A start with another range would discard the ring.
  package var ipam: [String: String]?

  package init(keysDirectory: String?, passwordFile: String?) {
    (self.keysDirectory, self.passwordFile) = (keysDirectory, passwordFile)
  }

  /// Returns nil if there is no file. A damaged record still counts, but names no paths.
  package static func read(_ path: String = defaultPath) -> ClosedMeshRecord? {
    guard FileManager.default.fileExists(atPath: path) else { return nil }
    let data: Data = FileManager.default.contents(atPath: path) ?? Data()
    return (try? JSONDecoder().decode(ClosedMeshRecord.self, from: data))
      ?? ClosedMeshRecord(keysDirectory: nil, passwordFile: nil)
  }
}

/// What both `weft` and `weftd` know of the files of `weft launch`.
package enum LaunchFiles {
  package static let configuration: String = "/etc/weft/weft.toml"
  package static let password: String = "/etc/weft/launch.password"
  package static let heading: String = "# Written by 'weft launch'."
  /// From `packaging/weft.toml`.
  package static let packageHeading: String = "# The configuration of weftd;"

  /// Returns how the host was closed, given the text of a configuration that does not say.
  ///
  /// Versions up to 0.5.0 wrote no record, so the saved password stands in for one. Beside any file
  /// but the package's, it may be only a leftover of their `--no-password`.
  package static func closedMesh(beside text: String?) -> ClosedMeshRecord? {
    if let record = ClosedMeshRecord.read() { return record }
    let isLost: Bool = text?.contains(packageHeading) ?? true
    guard isLost, FileManager.default.fileExists(atPath: password) else { return nil }
    return ClosedMeshRecord(keysDirectory: nil, passwordFile: password)
  }
}
