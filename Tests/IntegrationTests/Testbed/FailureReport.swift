// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// The evidence that a failed test leaves behind.
enum FailureReport {
  /// Adds the drop counters of all hosts and containers, and the command that repeats the test.
  static func complete(_ issue: Issue) -> Issue {
    var lines = Leftovers.namespaces.compactMap { name -> String? in
      let drops = daemonDrops(in: name) + kernelDrops(in: name)
      return drops.isEmpty ? nil : "drops in \(name): \(drops.joined(separator: ", "))"
    }
    if let logs { lines.append("the daemons' logs are in \(logs.path)") }
    lines.append("repeat with: \(repeatCommand(testName))")
    var issue = issue
    issue.comments.append(Comment(rawValue: lines.joined(separator: "\n")))
    return issue
  }

  /// Returns the file in `WEFT_LOGS` for a command's log, or nil if it runs no daemon. Daemons
  /// write there directly, so that a run that hangs or is killed leaves their logs too.
  static func logFile(of words: [String], number: Int) throws -> URL? {
    guard words.contains(where: { $0.hasSuffix("/weftd") || $0 == WeaveRouter.program }), let logs
    else { return nil }
    try FileManager.default.createDirectory(at: logs, withIntermediateDirectories: true)
    let namespace = words.first { $0.hasPrefix("weft-") } ?? "weft-\(getpid())"
    return logs.appendingPathComponent("\(namespace).\(number).log")
  }

  private static var testName: String {
    String((Test.current?.name ?? "RealHosts").prefix { $0 != "(" })
  }

  private static var logs: URL? {
    guard let path = ProcessInfo.processInfo.environment["WEFT_LOGS"], !path.isEmpty else {
      return nil
    }
    return URL(fileURLWithPath: path).appendingPathComponent(testName)
  }

  private static func daemonDrops(in namespace: String) -> [String] {
    do {
      let socket = try Leftovers.scratch().appendingPathComponent("\(namespace)/weft.sock").path
      guard FileManager.default.fileExists(atPath: socket) else { return [] }
      let outcome = try attempt(
        [Programs.weft, "status", "--json"], environment: ["WEFT_SOCKET": socket],
        limit: .seconds(10))
      guard outcome.status == 0 else { return ["weftd does not answer"] }
      let status = try JSONDecoder().decode(StatusJSON.self, from: Data(outcome.output.utf8))
      let ports = status.ports.filter { $0.kernel_drops.total > 0 }
      return ["weftd \(status.dropsThatHappened)"]
        + ports.map { "\($0.interface) \($0.kernel_drops)" }
    } catch {
      return ["no status: \(error)"]
    }
  }

  private static func kernelDrops(in namespace: String) -> [String] {
    let script = """
      awk 'NR > 2 && $5 + $13 { print $1, "rx", $5, "tx", $13 }' /proc/net/dev
      nstat -as | awk '/Drop|Discard|Err|NoRoute|Fail/ { print $1, $2 }'
      """
    let outcome = try? attempt(["ip", "netns", "exec", namespace, "sh", "-c", script])
    return outcome?.output.split(separator: "\n").map(String.init) ?? []
  }
}
