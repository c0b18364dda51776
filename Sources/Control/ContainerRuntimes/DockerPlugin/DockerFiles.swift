// SPDX-License-Identifier: Apache-2.0

import ContainerRuntimeAPI
import FoundationEssentials
import Inet
import Posix

/// dockerd's settings, and the files of its containers, which can be read while a start blocks the
/// container's inspection.
struct DockerFiles {
  /// The path of daemon.json.
  let settingsPath: String
  private let pidFile: String
  /// dockerd's last known arguments, kept while Docker is down, as its containers may still run.
  private var commandLine = DockerdCommandLine([])
  private var settings: JSONValue = .null

  init(settingsPath: String, engineSocket: String) {
    self.settingsPath = settingsPath
    pidFile = URL(filePath: engineSocket).deletingLastPathComponent().path + "/docker.pid"
  }

  mutating func readSettings() {
    commandLine = DockerdCommandLine(pidFile: pidFile) ?? commandLine
    let path: String = commandLine.values(of: "--config-file").last ?? settingsPath
    // Docker, too, runs on with its previous settings. The status reports the file.
    settings = (try? JSONValue(file: path)) ?? settings
  }

  /// Returns the values of an option of dockerd, from its arguments and its configuration file.
  func values(of option: String) -> [String] {
    commandLine.values(of: "--\(option)")
      + ([settings[option]] + settings[option].elements).compactMap(\.string)
  }

  /// Docker's default DNS servers.
  var servers: [UnderlayAddress] {
    values(of: "dns").flatMap { $0.split(separator: ",") }.compactMap { UnderlayAddress("\($0)") }
  }

  var dataRoot: String { values(of: "data-root").last ?? "/var/lib/docker" }

  /// Returns the directory with a container's files or, for nil, those of all containers.
  func directories(of fullID: String?) -> [String] {
    // With userns-remap, Docker uses a subdirectory called UID.GID.
    let remapped: [String] = Files.entries(of: dataRoot).filter {
      $0.first != "." && $0.allSatisfy { $0.isNumber || $0 == "." }
    }
    return ([dataRoot] + remapped.map { "\(dataRoot)/\($0)" }).flatMap { base in
      (fullID.map { [$0] } ?? Files.entries(of: "\(base)/containers"))
        .filter { DockerName.isIdentifier($0) }.map { "\(base)/containers/\($0)" }
        .filter(FileManager.default.fileExists(atPath:))
    }
  }

  func container(_ fullID: String) -> DockerContainer? {
    directories(of: fullID).first.flatMap(DockerContainer.init(directory:))
  }

  func fullID(of id: String) -> String? {
    directories(of: nil).map { String($0.suffix(64)) }.first { $0.hasPrefix(id) }
  }
}
