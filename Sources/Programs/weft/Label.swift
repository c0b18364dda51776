// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Reports

/// `weft label`.
struct Label: ParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Show or change the labels by which policies and services choose a container.",
    discussion: """
      Prints all labels that it has then.

      EXAMPLES
        weft label c1
        weft label c1 app=web canary-

      EXIT CODES
        0     done
        1     weftd refused or failed
        64    the command line is wrong
        69    weftd does not answer
        77    no permission to open weftd's socket
      """)

  @Argument(help: "A name, an address or the network namespace of a container of this host.")
  var container: String

  @Argument(help: "KEY=VALUE gives a label, KEY- takes it away.")
  var changes: [String] = []

  @OptionGroup var connection: ConnectionOptions

  func run() throws {
    let removals = changes.filter { $0.hasSuffix("-") && !$0.contains("=") }
    let request = LabelRequest(
      container: container, labels: try Reading.labels(changes.filter { !removals.contains($0) }),
      remove: removals.map { String($0.dropLast()) })
    try connection.show(
      API.label, request, as: { labels in labels.map { "\($0)=\($1)\n" }.sorted().joined() })
  }
}

extension Reading {
  /// Words like `app=web`.
  static func labels(_ words: [String]) throws -> [String: String] {
    do { return try Labels.read(words) } catch { throw ValidationError(error.description) }
  }
}
