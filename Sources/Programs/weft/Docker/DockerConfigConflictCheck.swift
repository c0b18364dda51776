// SPDX-License-Identifier: Apache-2.0

import ContainerRuntimeAPI
import FoundationEssentials

/// Finds conflicts that would stop Docker from starting after `weft env --install`.
struct DockerConfigConflictCheck {
  /// daemon.json keys and the equivalent flags. dockerd refuses to start if both are set.
  private static let flags: KeyValuePairs<String, String> = [
    "dns": "--dns", "runtimes": "--add-runtime", "default-runtime": "--default-runtime",
  ]

  /// The path of daemon.json.
  let settings: String
  /// The proposed contents of daemon.json.
  let after: JSONValue
  /// The dockerd command lines and their sources.
  let commands: [(place: String, words: [String])]

  /// Returns the command lines of the running dockerd and its systemd unit.
  static func commandsOfThisHost() -> [(place: String, words: [String])] {
    var found: [(place: String, words: [String])] = []
    if let running = DockerdCommandLine(pidFile: "/run/docker.pid") {
      found.append(("the running dockerd", running.words))
    }
    let question: [String] = ["show", "--property=ExecStart", "--value", "docker.service"]
    if let unit = try? DaemonLauncher.manager(of: "docker.service")?.run(question).output {
      found.append(("docker.service", unit.split(whereSeparator: \.isWhitespace).map(String.init)))
    }
    return found
  }

  /// The conflicts, each with a suggested fix.
  var blockers: [String] {
    var found: [String] = []
    for (place, words) in commands {
      let own: String = Self.value(of: "--config-file", in: words) ?? EnvCommand.defaultSettings
      guard own == settings else {
        // An explicit --settings file may belong to a different Docker instance.
        if settings == EnvCommand.defaultSettings {
          found.append("\(place) reads \(own), not \(settings): give --settings \(own)")
        }
        continue
      }
      for (key, flag) in Self.flags
      where after[key] != .null && Self.value(of: flag, in: words) != nil {
        found.append(
          "\(place) has \(flag), which conflicts with \"\(key)\" in Docker's configuration file: "
            + "move the flag's value into \(settings)")
      }
    }
    return found
  }

  private static func value(of flag: String, in words: [String]) -> String? {
    DockerdCommandLine(words).values(of: flag).first
  }
}
