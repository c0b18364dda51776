// SPDX-License-Identifier: Apache-2.0

import APICore
import ArgumentParser
import Inet

/// Generates a container's `/etc/hosts`.
enum HostsFile {
  /// Converts a `NAME:ADDRESS` argument to a hosts line.
  static func entry(_ text: String) throws -> String {
    let parts = text.split(separator: ":", maxSplits: 1).map(String.init)
    guard parts.count == 2, DockerName.isName(parts[0]),
      IPv4Address(parts[1]) != nil
        || parts[1].contains(":") && parts[1].allSatisfy({ $0.isHexDigit || $0 == ":" })
    else { throw ValidationError("give a name and its address like db:10.32.0.9") }
    return "\(parts[1])\t\(parts[0])"
  }

  /// Returns the file's contents. The container's addresses come first, because applications use
  /// the first match.
  static func text(_ addresses: [IPv4Prefix], names: [String], more: [String]) -> String {
    var words: [String] = []
    for name in names.flatMap({ [$0, String($0.prefix { $0 != "." })] }) where !words.contains(name)
    {
      words.append(name)
    }
    let own =
      words.isEmpty
      ? []
      : addresses.map { "\($0.address)\t\(TerminalSanitiser.line(words.joined(separator: " ")))" }
    let usual = ["127.0.0.1\tlocalhost", "::1\tlocalhost ip6-localhost ip6-loopback"]
    return (own + more + usual).map { $0 + "\n" }.joined()
  }
}
