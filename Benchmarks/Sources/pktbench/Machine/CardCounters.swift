// SPDX-License-Identifier: Apache-2.0

import Laboratory
import Posix

/// What the kernel knows about the load of this host's interfaces.
enum CardCounters {
  /// Returns each interface's sent or received bytes.
  static func bytes(
    isSent: Bool, in table: String = Files.text("/proc/net/dev", limit: 8 << 20) ?? ""
  ) -> [String: Double] {
    var bytes: [String: Double] = [:]
    for line in table.split(separator: "\n").dropFirst(2) {
      let words: [Substring] = line.split { $0 == " " || $0 == ":" }
      if words.count > 9 { bytes[String(words[0])] = Double(words[isSent ? 9 : 1]) }
    }
    return bytes
  }

  /// Returns a card's bytes per second. The speeds of virtual interfaces are arbitrary.
  static func speed(of name: String) -> Double? {
    guard Files.exists("/sys/class/net/\(name)/device"),
      let text = Files.text("/sys/class/net/\(name)/speed", limit: 4096),
      let megabits = Double(text.prefix { $0.isNumber }), megabits > 0
    else { return nil }
    return megabits * 1e6 / 8
  }

  /// Returns the bytes that wait in an interface's qdiscs.
  static func backlog(of name: String) -> Double {
    let text: String? = try? Command.run(["tc", "-s", "-j", "qdisc", "show", "dev", name, "root"])
    return text?.firstMatch(of: /"backlog": ?(\d+)/).flatMap { Double($0.1) } ?? 0
  }
}
