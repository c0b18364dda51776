// SPDX-License-Identifier: Apache-2.0

import APICore
import ArgumentParser
import Policy

struct LabelCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "label",
    abstract: "Show or change a container's labels.",
    discussion: """
      Policies and services select containers by label. Prints the resulting labels.

      EXAMPLES
        weft label c1
        weft label c1 app=web canary-

      \(ExitCodeHelp.section())
      """)

  @Argument(help: "A local container, by name, ID, address or network namespace.")
  var container: String

  @Argument(help: "KEY=VALUE sets a label, KEY- removes it.")
  var changes: [String] = []

  @OptionGroup var connection: APIClientOptions

  func run() throws {
    let removals = changes.filter { $0.hasSuffix("-") && !$0.contains("=") }
    let request = LabelRequest(
      container: container,
      labels: try ArgumentParsers.labels(changes.filter { !removals.contains($0) }),
      remove: removals.map { String($0.dropLast()) })
    try connection.show(
      API.label, request, as: { labels in labels.map { "\($0)=\($1)\n" }.sorted().joined() })
  }
}

extension ArgumentParsers {
  /// Parses arguments like `app=web`.
  static func labels(_ words: [String]) throws -> [String: String] {
    do { return try Labels.read(words) } catch { throw ValidationError(error.description) }
  }
}
