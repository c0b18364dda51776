// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import Posix
import TOML

// Commands change neither a managed `weft.toml` nor the user's files in `weft.d`.
extension GeneratedConfigFile {
  static let folderPath: String = ConfigurationFiles.folder(of: path)
  /// Receives the keys that `weft init` and `weft join` cannot add to a managed file.
  static let additionsPath: String = "\(folderPath)/membership.toml"

  /// Whether the installed file belongs to another tool: it is a link, or even root cannot write.
  static var isManaged: Bool { isManaged(path) }

  static func isManaged(_ path: String) -> Bool {
    Files.linkTarget(of: path) != nil
      || geteuid() == 0 && Files.exists(path) && !FileManager.default.isWritableFile(atPath: path)
  }

  /// Warns of each wanted value that this configuration does not have.
  func warn(ofIgnored wanted: [(key: String, value: String)], because reason: String) {
    let present: [(key: String, value: String)] = values
    for (key, value) in wanted where !present.contains(where: { $0 == (key, value) }) {
      StandardError.write(
        "weft: \(key) = \(value) was not applied, because \(reason): set it in the files, and run "
          + "'weft reload'")
    }
  }

  /// Returns this new file without the keys that the folder sets, since no key may be set twice.
  func yielding(to folder: FolderSettings = FolderSettings(beside: path)) -> GeneratedConfigFile {
    let shared: [(key: String, value: String)] = ownValues.filter { folder.values[$0.key] != nil }
    var result: GeneratedConfigFile = shared.reduce(self) { $0.setting($1.key, to: nil) }
    result.folder = folder
    result.warn(ofIgnored: shared, because: "a file in \(Self.folderPath) sets that key")
    return result
  }

  /// Writes the keys of `new` that this managed file lacks to `additionsPath`, if the host would
  /// otherwise run without its keys. Returns whether it wrote that file.
  func supplement(toMatch new: GeneratedConfigFile) throws -> Bool {
    let reason: String = "\(Self.path) is a link or read-only"
    guard !usesKeys else {
      warn(ofIgnored: new.ownValues.filter { $0.key != "mesh.keys_directory" }, because: reason)
      return false
    }
    guard !Self.isManaged(Self.directory + "/."), !Self.isManaged(Self.folderPath),
      !Files.exists(Self.additionsPath)
    else {
      throw LaunchFailure(
        "\(reason): set mesh.keys_directory there to a writable directory such as "
          + "\(DaemonLauncher.logDirectory)/keys, and run the command again")
    }
    let present: Set<String> = Set(values.map(\.key))
    warn(ofIgnored: new.ownValues.filter { present.contains($0.key) }, because: reason)
    let lines: [String] = new.ownValues.filter { !present.contains($0.key) }.map {
      "\($0.key) = \($0.value)\n"
    }
    try FileIO.makeDirectory(Self.folderPath, mode: 0o755)
    try FileIO.replace(Self.additionsPath, by: Array(lines.joined().utf8), mode: 0o644)
    print("Wrote \(Self.additionsPath), because \(reason).")
    return true
  }
}
