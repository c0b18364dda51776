// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ControlClient
import Flows
import FoundationEssentials
import Policy
import Reports

/// `weft policy suggest`.
struct SuggestPolicy: ParsableCommand {
  /// Bytes of a file at most.
  private static let fileLengthMax: Int = 256 << 20

  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "suggest", abstract: "Print the policies that admit just what was seen.",
    discussion: """
      Makes a policy for each group of containers that has had connections since flows are \
      recorded. A host sees only those of its own containers: give it the files of all hosts \
      that have containers of a group.

      EXAMPLES
        weft policy suggest > seen.yaml
        weft flows --summary --json > host-a.json
        weft policy suggest --by tier host-a.json host-b.json
      """)

  @Argument(
    help: ArgumentHelp(
      "Files of 'weft flows --json' or of flows.file, in the place of this host's flows; - is"
        + " standard input.", valueName: "file"))
  var files: [String] = []

  @Option(help: ArgumentHelp("Choose containers that have this label by it.", valueName: "key"))
  var by: [String] = []

  @Flag(help: "Leave open whom containers connect to.")
  var ingressOnly: Bool = false

  @OptionGroup var daemon: SocketOptions

  func run() throws {
    var suggestion: PolicySuggestion = PolicySuggestion(
      keys: by, directions: ingressOnly ? [.ingress] : [.ingress, .egress])
    if files.isEmpty {
      let page: FlowPage = try daemon.ask { client throws(ControlClientError) in
        _ = try client.call(API.startRecording)
        return try client.call(
          API.summarizeFlows, FormParameters([("count", String(FlowQuery.countMax))]))
      }
      FlowsCommand.warn(missing: page.lost + page.missed)
      for flow in page.flows { suggestion.add(flow) }
    }
    do throws(RequestError) {
      for file in files { try read(file, into: &suggestion) }
    } catch {
      StandardError.write("weft: \(error)")
      throw ExitCode.failure
    }
    guard !suggestion.isEmpty else {
      StandardError.write(
        "weft: no connection of a container has been seen"
          + (files.isEmpty ? "; they are being recorded, so ask again after some traffic" : ""))
      throw ExitCode.failure
    }
    print(
      "# Admits \(suggestion.connectionCount) connections that were seen;"
        + " \(suggestion.failedCount) that did not come about are left out.")
    print(suggestion.text, terminator: "")
  }

  private func read(_ file: String, into suggestion: inout PolicySuggestion) throws(RequestError) {
    struct Loss: Decodable { let lost: UInt64 }
    let bytes: [UInt8] = try InputFile.bytes(file, limit: Self.fileLengthMax)
    guard bytes.count <= Self.fileLengthMax else {
      throw RequestError("\(file) is too long", accepted: "files of up to 256 MiB")
    }
    let lines = bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
    for (index, line) in lines.enumerated() where !line.isEmpty {
      if let flow = try? JSONForm.decode(FlowReport.self, from: Data(line)) {
        suggestion.add(flow)
      } else if let loss = try? JSONForm.decode(Loss.self, from: Data(line)) {
        FlowsCommand.warn(missing: loss.lost)
      } else {
        throw RequestError(
          "\(file):\(index + 1): that is no flow", accepted: "the lines of 'weft flows --json'")
      }
    }
  }
}
