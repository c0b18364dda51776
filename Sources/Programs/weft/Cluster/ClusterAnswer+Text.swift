// SPDX-License-Identifier: Apache-2.0

import HostAPI
import MeshAPI
import Queries
import StatusAPI

extension HostAnswer {
  var failureText: String? { failure.map { "\(title): \($0.message)" } }
}

extension ClusterAnswer {
  /// The peer names of the hosts that answered, for a following query.
  var respondents: [String] { hosts.filter { $0.failure == nil }.map { "\($0.name)" } }

  var isComplete: Bool { hosts.allSatisfy { $0.failure == nil } }

  /// Names the missing hosts on standard error, with one line for each cause.
  func warnOfMissingHosts() {
    var missing: [String: [String]] = [:]
    for host in hosts {
      if let failure = host.failure { missing[failure.message, default: []].append(host.title) }
    }
    StandardOutput.flush()
    for (message, titles) in missing.sorted(by: { $0.key < $1.key }) {
      StandardError.write("weft: \(titles.joined(separator: ", ")): \(message)")
    }
  }

  /// Names the missing hosts, if any, and throws the exit code for incomplete output.
  func requireAllHosts() throws {
    warnOfMissingHosts()
    guard isComplete else { throw HostSelection.incomplete }
  }

  /// Renders each response, indented below its host's name.
  func sections(_ render: (Response) -> String) -> String {
    hosts.compactMap { host in
      host.response.map { response in
        "\(host.title)\n" + render(response).split(separator: "\n").map { "  \($0)\n" }.joined()
      }
    }.joined(separator: "\n")
  }
}

extension ClusterAnswer<[AttachmentReport]> {
  /// Puts the host before each line. `render` returns one line for each attachment, after its
  /// header if `hasHeader`.
  func table(hasHeader: Bool, _ render: ([AttachmentReport]) -> String) -> String {
    let rows: [(host: String, attachment: AttachmentReport)] = self.hosts.flatMap { host in
      (host.response ?? []).map { (host.title, $0) }
    }
    var table = TextTable([.left, .left], separator: hasHeader ? "  " : " ")
    let hosts: [String] = (hasHeader ? ["HOST"] : []) + rows.map(\.host)
    for (host, line) in zip(hosts, render(rows.map(\.attachment)).split(separator: "\n")) {
      table.append([host, String(line)])
    }
    return table.text()
  }
}

extension ClusterAnswer<BriefStatusReport> {
  /// The problems of all hosts, then one line for each host.
  var overview: String {
    var problems: String = ""
    var table = TextTable(columns: [
      ("HOST", .left), ("STATE", .left), ("VERSION", .left), ("UP", .right), ("CONTAINERS", .right),
      ("MTU", .right), ("CONNECTIONS", .left),
    ])
    for host in hosts {
      guard let status: BriefStatusReport = host.response else {
        table.append([host.title, host.failure?.reason.rawValue ?? ""])
        continue
      }
      for text in status.problems {
        problems += "Problem on \(host.title): \(TerminalSanitiser.line(text))\n"
      }
      let connections: [String] = status.connections.filter { $0.value > 0 }
        .sorted { $0.key < $1.key }.map { "\($0.value) \($0.key)" }
      table.append([
        host.title, status.problems.isEmpty ? "ok" : "PROBLEM", status.version,
        TextReport.duration(status.uptimeSeconds), "\(status.containers)",
        "\(status.overlayMTU)", connections.joined(separator: ", "),
      ])
    }
    return problems + (problems.isEmpty ? "" : "\n") + table.text()
  }
}
