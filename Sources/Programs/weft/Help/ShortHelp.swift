// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// What `--help` shows of a command whose whole help would not fit on a screen.
///
/// ArgumentParser's `.hidden` would also remove an option from completions, suggestions and man
/// pages, and from all commands that share its option group.
struct ShortHelp {
  /// How many paragraphs of the discussion are shown, besides the examples and exit codes.
  let paragraphCount: Int
  let options: [String]

  private static let sections: [String] = ["EXAMPLES", "EXIT CODES", "USAGE:", "ARGUMENTS:"]

  /// Returns nil unless `message` is the help of such a command, and `words` ask for the short one.
  static func text(replacing message: String, words: ArraySlice<String>) -> String? {
    guard !words.contains("--help-hidden") else { return nil }
    for command in Weft.configuration.subcommands where words.contains(command._commandName) {
      guard let help: ShortHelp = (command as? any CommandWithShortHelp.Type)?.shortHelp,
        message == Weft.helpMessage(for: command)
      else { continue }
      let hint: String = "'weft \(command._commandName) --help-hidden' has all options and details."
      return "\(help.shorten(message))\n\n\(hint)"
    }
    return nil
  }

  private func shorten(_ message: String) -> String {
    let blocks: [Substring] = message.split(separator: "\n\n")
    var kept = [Substring](blocks.prefix(1 + paragraphCount))
    kept += blocks.filter { block in Self.sections.contains { block.hasPrefix($0) } }
    var lines: [Substring] = ["OPTIONS:"]
    var isShown: Bool = false
    for line in message.split(separator: "\n") {
      let isContinuation: Bool = line.hasPrefix("   ")
      if !isContinuation { isShown = options.contains { "\(line) ".hasPrefix("  \($0) ") } }
      if isShown { lines.append(line) }
    }
    return "\(kept.joined(separator: "\n\n"))\n\n\(lines.joined(separator: "\n"))"
  }
}

protocol CommandWithShortHelp: ParsableCommand {
  static var shortHelp: ShortHelp { get }
}
