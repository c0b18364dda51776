// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshAPI
import Posix

/// A new configuration file and password, ready to be validated and installed.
struct StagedConfiguration {
  static let passwordPath: String = LaunchFiles.password

  let file: GeneratedConfigFile
  /// The cluster password to install; nil if there is none or it is unchanged.
  let password: [UInt8]?
  /// The configuration being replaced, if any.
  let old: GeneratedConfigFile?
  /// Whether to omit the list of changes.
  var isQuiet: Bool = false
  /// Whether the user has asked to discard the password.
  var dropsPassword: Bool = false

  /// Whether the file or password differs from the installed one.
  var changesSomething: Bool {
    file != old || (password != nil && password != (try? FileIO.read(Self.passwordPath)))
      || (dropsPassword && !file.usesKeys && ClosedMeshRecord.read() != nil)
  }

  /// Validates with `weftd --check`, then replaces the files and prints what changed.
  func validateAndInstall() throws {
    try FileIO.makeDirectory(GeneratedConfigFile.directory, mode: 0o755)
    try check()
    if old?.isEdited == true { try Self.keepCopy() }
    if let password { try FileIO.replace(Self.passwordPath, by: password, mode: 0o600) }
    try FileIO.replace(GeneratedConfigFile.path, by: Array(file.text.utf8), mode: 0o644)
    if dropsPassword {
      try? FileManager.default.removeItem(atPath: Self.passwordPath)
      if !file.usesKeys {
        try? FileManager.default.removeItem(atPath: ClosedMeshRecord.defaultPath)
      }
    }
    guard !isQuiet else { return }
    print("Wrote \(GeneratedConfigFile.path).")
    let keys = file.values.map(\.key)
    for (key, value) in old?.values ?? [] where !keys.contains(key) {
      print("  No longer set: \(key) = \(value)")
    }
    if password == nil, keys.contains("mesh.password_file") {
      print("  The password is kept; --no-password drops it.")
    }
  }

  /// Backs up the installed file and prints the backup's path.
  static func keepCopy() throws {
    let copy: String = FileIO.unusedName(after: GeneratedConfigFile.path)
    try FileIO.replace(copy, by: try FileIO.read(GeneratedConfigFile.path) ?? [], mode: 0o600)
    print("Your configuration was backed up to \(copy).")
  }

  private func check() throws {
    let (trial, secret) = ("\(GeneratedConfigFile.path).trial", "\(Self.passwordPath).trial")
    let folder: String = "\(trial).d"
    defer { for path in [trial, secret, folder] { Files.remove(path) } }
    if Files.exists(GeneratedConfigFile.folderPath) {
      try? FileManager.default.createSymbolicLink(
        atPath: folder, withDestinationPath: GeneratedConfigFile.folderPath)
    }
    var text = file.text
    if let password {
      try FileIO.replace(secret, by: password, mode: 0o600)
      text.replace(Self.passwordPath, with: secret)
    }
    try FileIO.replace(trial, by: Array(text.utf8), mode: 0o600)
    let outcome = try DaemonLauncher.program().run(["--check", trial])
    // Strip the temporary file's name and line numbers.
    let remarks = outcome.output.split(separator: "\n").filter { !$0.hasPrefix(trial) }.map {
      $0.replacing("weftd: \(folder)", with: GeneratedConfigFile.folderPath)
        .trimmingPrefix("weftd: \(trial)").drop { ":0123456789 ".contains($0) }
        .replacing(secret, with: Self.passwordPath)
    }
    guard outcome.isSuccess else {
      throw LaunchFailure(
        "weftd rejected these settings, and nothing was changed:", code: .configuration,
        quoting: remarks.joined(separator: "\n"))
    }
    for remark in remarks { StandardError.write("weft: \(remark)") }
  }
}
