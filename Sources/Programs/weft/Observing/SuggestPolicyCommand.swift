// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import ArgumentParser
import Flows
import FoundationEssentials
import Policy

struct SuggestPolicyCommand: ParsableCommand {
  /// In bytes.
  private static let fileLengthMax: Int = 256 << 20

  static let configuration = CommandConfiguration(
    commandName: "suggest", abstract: "Generate policies that allow only the observed traffic.",
    discussion: """
      Generates one policy for each group of containers with recorded flows. A host records only \
      its own containers' flows, so give --all-hosts, or the flow files of every host that runs a \
      member of the group. If a host does not answer, nothing is printed and the exit code is 3, \
      because the policies could refuse that host's traffic.

      For each weft.allow or weft.egress label that has refused connections, a comment proposes \
      the value that would allow them.

      EXAMPLES
        weft policy suggest --all-hosts > seen.yaml
        weft flows --summary --json > host-a.json
        weft policy suggest --by tier host-a.json host-b.json
      """)

  @Argument(
    help: ArgumentHelp(
      "Read flows from these files ('weft flows --json' or flows.file) instead of this host; - is "
        + "standard input.", valueName: "file"))
  var files: [String] = []

  @Option(help: ArgumentHelp("Select containers by this label, if they have it.", valueName: "key"))
  var by: [String] = []

  @Flag(help: "Do not restrict egress.")
  var ingressOnly: Bool = false

  @OptionGroup var hosts: HostSelection

  @OptionGroup var daemon: DaemonSocketOptions

  func validate() throws {
    guard files.isEmpty || hosts.isLocal else {
      throw ValidationError("give either files or hosts")
    }
  }

  func run() throws {
    var suggestion = PolicySuggestion(
      keys: by, directions: ingressOnly ? [.ingress] : [.ingress, .egress])
    let query = FormParameters([("count", String(FlowQuery.countMax))])
    if !hosts.isLocal {
      let found = try ClusterFlows(API.summarizeFlows, query, hosts: hosts.names, daemon: daemon)
      guard found.isComplete else {
        StandardError.write(
          "weft: to do without that traffic, run: weft flows --all-hosts --summary --json | weft "
            + "policy suggest -")
        throw HostSelection.incomplete
      }
      for flow in found.summary { suggestion.add(flow) }
    } else if files.isEmpty {
      _ = try daemon.call(API.startRecording)
      let page: FlowQueryResponse = try daemon.call(API.summarizeFlows, query)
      FlowsCommand.warn(missing: page.lost + page.missed)
      FlowsCommand.warn(of: page)
      for flow in page.flows { suggestion.add(flow) }
    }
    do throws(RequestValidationError) {
      for file in files { try read(file, into: &suggestion) }
    } catch {
      throw LaunchFailure("\(error)")
    }
    if suggestion.limitedCount > 0 {
      print(
        "# \(suggestion.limitedCount) connections from limited hosts are omitted; add rules "
          + "for those that you want."
      )
    }
    print(suggestion.labels.text, terminator: "")
    guard !suggestion.isEmpty else {
      if !suggestion.labels.isEmpty || suggestion.limitedCount > 0 { return }
      throw LaunchFailure(
        "no connection of a container has been seen"
          + (files.isEmpty ? "; flows are being recorded, so try again after some traffic" : ""))
    }
    print(
      "# Allows \(suggestion.connectionCount) observed connections; \(suggestion.failedCount) "
        + "failed connections are omitted.")
    print(suggestion.text, terminator: "")
  }

  private func read(
    _ file: String, into suggestion: inout PolicySuggestion
  ) throws(RequestValidationError) {
    struct LostRecords: Decodable { let lost: UInt64 }
    let bytes: [UInt8] = try FileIO.input(file, limit: Self.fileLengthMax)
    guard bytes.count <= Self.fileLengthMax else {
      throw RequestValidationError("\(file) is too long", accepted: "files of up to 256 MiB")
    }
    let lines = bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
    for (index, line) in lines.enumerated() where !line.isEmpty {
      if let flow = try? JSONCoding.decode(FlowReport.self, from: Data(line)) {
        suggestion.add(flow)
      } else if let loss = try? JSONCoding.decode(LostRecords.self, from: Data(line)) {
        FlowsCommand.warn(missing: loss.lost)
      } else {
        throw RequestValidationError(
          "\(file):\(index + 1): not a flow record", accepted: "the output of 'weft flows --json'")
      }
    }
  }
}
