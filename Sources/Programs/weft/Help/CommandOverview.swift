// SPDX-License-Identifier: Apache-2.0

import APICore
import ArgumentParser

/// `weft --help`. ArgumentParser would print the commands last.
enum CommandOverview {
  static var text: String {
    let root: CommandConfiguration = Weft.configuration
    let width: Int = root.subcommands.map { $0._commandName.count }.max() ?? 0
    let groups: [String] = root.groupedSubcommands.map { group in
      var table = TextTable([.left, .left])
      for command in group.subcommands {
        table.append([command._commandName, command.configuration.abstract])
      }
      return ([group.name.uppercased()] + table.lines(indent: "  ", minimum: [width]))
        .joined(separator: "\n")
    }
    let usage: String = "USAGE: weft <command> [<options>]\n       weft <command> --help"
    return ([root.abstract, usage] + groups + [root.discussion]).joined(separator: "\n\n")
  }
}
