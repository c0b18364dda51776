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
    file?.texts(of: "mesh.keys_directory").first ?? KeyFiles.defaultDirectory
  }

  /// Whether the host has a certificate, which only root can see. A reset sets it aside.
  var isMember: Bool {
    FileManager.default.fileExists(atPath: "\(keysDirectory)/\(KeyFiles.membership)")
  }

  /// Whether the host is a member, and its file is missing or is not the one with its keys.
  var hasLostConfiguration: Bool { isMember && file?.usesKeys != true }

  /// The quoted command that starts Weft. On a new host, `weft launch` would open the mesh.
  var startCommand: String { canLaunch ? "'weft launch'" : "'weft init' or 'weft join'" }

  private var canLaunch: Bool {
    guard !isMember else { return true }
    guard let file, !file.isPackageDefault else { return false }
    // After a reset, a file with keys needs a new certificate.
    return file.texts(of: "mesh.keys_directory").isEmpty
      || !file.texts(of: "mesh.token_file").isEmpty || geteuid() != 0
  }
}
