// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// Formats the errors that end `weft`, with the usage of the subcommand that failed.
enum UsageError {
  /// The option that takes a container, for commands that have no such argument.
  private static let containerOptions: [String: String] = ["trace": "--port", "flows": "--name"]

  /// `command` is nil if the words could not be parsed.
  static func message(
    for error: any Error, in command: (any ParsableCommand.Type)?, words: ArraySlice<String>
  ) -> String {
    // ArgumentParser attributes an error of `run()` to the root command.
    if error is ValidationError, let command, let path: String = path(to: command) {
      return """
        Error: \(Weft.message(for: error))
        Usage: \(Weft.usageString(for: command))
          See '\(path) --help' for more information.
        """
    }
    let message: String = Weft.fullMessage(for: error)
    guard let name: String = words.first, let option: String = containerOptions[name],
      let word = words.first(where: { message.contains("Unexpected argument '\($0)'") })
    else { return message }
    return "\(message)\nDid you mean 'weft \(name) \(option) \(word)'?"
  }

  private static func path(
    to command: any ParsableCommand.Type, from parent: any ParsableCommand.Type = Weft.self
  ) -> String? {
    guard parent != command else { return parent._commandName }
    return parent.configuration.subcommands.compactMap { path(to: command, from: $0) }.first
      .map { "\(parent._commandName) \($0)" }
  }
}
