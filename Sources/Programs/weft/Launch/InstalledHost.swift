// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshAPI

/// What the files of this host say about its cluster, whether or not weftd is running.
struct InstalledHost {
  /// The installed configuration; nil if it is missing or unreadable.
  let file: GeneratedConfigFile?

  static var current: InstalledHost { InstalledHost(file: try? GeneratedConfigFile.read()) }

  var keysDirectory: String {
    if let file, file.usesKeys {
      return file.texts(of: "mesh.keys_directory").first ?? KeyFiles.defaultDirectory
    }
    guard let last: String = ClosedMeshRecord.read()?.keysDirectory, Self.hasCertificate(in: last)
    else { return KeyFiles.defaultDirectory }
    return last
  }

  /// Whether the host has a certificate, which only root can see. A reset sets it aside.
  var isMember: Bool { Self.hasCertificate(in: keysDirectory) }

  /// The password file that the host last ran with, if it exists and the configuration names none.
  /// A member needs only its keys.
  var forgottenPasswordFile: String? {
    guard !isMember, file?.texts(of: "mesh.password_file").first == nil,
      let path: String = LaunchFiles.closedMesh(beside: file?.text)?.passwordFile
    else { return nil }
    return FileManager.default.fileExists(atPath: path) ? path : nil
  }

  /// Whether the file is missing, or is not the one with the host's keys or password.
  var hasLostConfiguration: Bool {
    (isMember || forgottenPasswordFile != nil) && file?.usesKeys != true
  }

  /// The quoted command that starts Weft. A new host has to be set up first.
  var startCommand: String { canLaunch ? "'weft start'" : "'weft init' or 'weft join'" }

  /// Whether the host has been set up, so that a launch without flags resumes its earlier mesh.
  var canLaunch: Bool {
    guard !isMember, !hasLostConfiguration else { return true }
    guard let file, !file.isPackageDefault else { return false }
    // After a reset, a file with keys needs a new certificate.
    return file.texts(of: "mesh.keys_directory").isEmpty
      || !file.texts(of: "mesh.token_file").isEmpty || geteuid() != 0
  }

  private static func hasCertificate(in directory: String) -> Bool {
    FileManager.default.fileExists(atPath: "\(directory)/\(KeyFiles.membership)")
  }
}
