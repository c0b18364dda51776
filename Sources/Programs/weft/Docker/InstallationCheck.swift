// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Reports

/// What would keep Docker or its containers from starting after `weft env --install`.
struct InstallationCheck {
  /// Keys of Docker's file with their flags; dockerd does not start with both.
  private static let flags: KeyValuePairs<String, String> = [
    "dns": "--dns", "runtimes": "--add-runtime", "default-runtime": "--default-runtime",
  ]

  /// The path of Docker's file.
  let settings: String
  /// What that is to have.
  let after: JSONValue
  /// The command lines of dockerd, each with where it was found.
  let commands: [(place: String, words: [String])]

  /// Those of the dockerd that runs here, and of its unit.
  static func commandsOfThisHost() -> [(place: String, words: [String])] {
    var found: [(place: String, words: [String])] = []
    let id: Substring = WholeFile.text("/run/docker.pid").prefix(while: \.isNumber)
    let running: [Substring] =
      id.isEmpty ? [] : WholeFile.text("/proc/\(id)/cmdline").split { $0 == "\0" }
    if running.first?.hasSuffix("dockerd") == true {
      found.append(("the running dockerd", running.map(String.init)))
    }
    let question: [String] = ["show", "--property=ExecStart", "--value", "docker.service"]
    if let unit = try? DaemonService.manager(of: "docker.service")?.run(question).output {
      found.append(("docker.service", unit.split(whereSeparator: \.isWhitespace).map(String.init)))
    }
    return found
  }

  /// A sentence for each, with what to do.
  var blockers: [String] {
    var found: [String] = []
    for (place, words) in commands {
      let own: String = Self.value(of: "--config-file", in: words) ?? EnvCommand.defaultSettings
      guard own == settings else {
        // A file that was named is for whichever Docker the user knows of.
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
    if let index = words.firstIndex(of: flag) { return words.dropFirst(index + 1).first ?? "" }
    return words.first { $0.hasPrefix(flag + "=") }.map { String($0.dropFirst(flag.count + 1)) }
  }
}
