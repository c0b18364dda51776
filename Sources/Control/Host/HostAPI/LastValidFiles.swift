// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials

/// A copy of the configuration that weftd last had in effect. It names the files of secrets, and
/// holds none. Field names are part of the storage format.
package struct LastValidFiles: Codable, Equatable, Sendable {
  package struct File: Codable, Equatable, Sendable {
    package let path: String
    package let text: String

    package init(path: String, text: String) {
      self.path = path
      self.text = text
    }
  }

  /// The copy of /etc/weft/weft.toml. It ignores `store.path`, which an invalid file may hide.
  package static let defaultPath: String = "/var/lib/weft/last-valid.json"

  /// From /etc/machine-id. A clone must not start with the files of its image.
  package let machine: String
  /// The keys in effect, as TOML. After SIGHUP, those that need a restart differ from `files`.
  package let settings: String
  /// The source of the repeated sections and the policies; the main file is first.
  package let files: [File]

  package static var machineID: String {
    let data: Data = FileManager.default.contents(atPath: "/etc/machine-id") ?? Data()
    return String(decoding: data, as: UTF8.self)
  }

  package init(settings: String, files: [File], machine: String = machineID) {
    self.machine = machine
    self.settings = settings
    self.files = files
  }

  /// Returns nil if the copy is missing, damaged or from another machine.
  package static func read(_ path: String = defaultPath) -> LastValidFiles? {
    let data: Data = FileManager.default.contents(atPath: path) ?? Data()
    let copy: LastValidFiles? = try? JSONDecoder().decode(LastValidFiles.self, from: data)
    return copy?.machine == machineID ? copy : nil
  }
}
