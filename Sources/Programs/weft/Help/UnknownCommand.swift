// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import TOML

/// Suggests a command for a word that is none.
enum UnknownCommand {
  /// Other tools' words, with the commands that may be meant in order of preference.
  private static let synonyms: [String: [String]] = [
    "list": ["ps"], "ls": ["ps"], "get": ["ls", "list", "ps"], "containers": ["ps"],
    "delete": ["rm", "withdraw", "remove"], "add": ["create", "apply"],
    "create": ["apply", "init"], "nodes": ["hosts"], "peers": ["hosts"], "leave": ["reset"],
    "up": ["launch"], "down": ["stop"], "info": ["status"], "token": ["invite"],
    "policies": ["policy"], "observe": ["flows"], "tcpdump": ["capture"], "ping": ["why"],
  ]

  /// What to use in place of `rm` after a command that only lists.
  private static let removals: [String: String] = [
    "weft hosts": "'weft remove' revokes a host permanently.",
    "weft networks": "Use 'docker network rm' or 'podman network rm'.",
  ]

  /// Returns nil if the leading words are valid commands.
  static func message(for words: ArraySlice<String>) -> String? {
    var (parent, path): (any ParsableCommand.Type, String) = (Weft.self, "weft")
    for word in words.prefix(while: { !$0.hasPrefix("-") && $0 != "help" }) {
      let commands: [any ParsableCommand.Type] = parent.configuration.subcommands
      if ["rm", "remove"].contains(word), let advice: String = removals[path] {
        return "\(path): no command '\(word)'. \(advice)"
      }
      guard !commands.isEmpty else { return nil }
      if let command = commands.first(where: {
        $0._commandName == word || $0.configuration.aliases.contains(word)
      }) {
        (parent, path) = (command, "\(path) \(word)")
        continue
      }
      guard parent != Weft.self || word != "rm" else {
        return "weft: no command 'rm'. 'weft detach' takes a container off the overlay, and "
          + "'weft remove' revokes a host permanently."
      }
      let meant: [String] = candidates(for: word, among: commands.map { $0._commandName })
      let list: String = listed(meant.map { "'\(path) \($0)'" }, "or")
      return "\(path): no command '\(word)'. "
        + (meant.isEmpty ? "'\(path) --help' lists the commands." : "Did you mean \(list)?")
    }
    return nil
  }

  private static func candidates(for word: String, among names: [String]) -> [String] {
    if let synonym: String = synonyms[word]?.first(where: names.contains) { return [synonym] }
    let longer: [String] = names.filter { word.count > 1 && $0.hasPrefix(word) }
    return longer.isEmpty ? [nearestWord(to: word, among: names)].compactMap(\.self) : longer
  }
}
