// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import ArgumentParser
import DNSAPI
import Flows
import Inet
import MeshAPI
import ServiceAPI
import TOML

/// Explains the container arguments of a command that name no container, or several.
enum ContainerHints {
  /// Runs a command, and prints the failure and the hints if it fails.
  static func run(_ command: inout any ParsableCommand) throws {
    // A filter that matches nothing is no failure, and a container may have gone since its flows.
    if let flows = command as? FlowsCommand {
      show(flows.conditions.name + flows.conditions.from + flows.conditions.to, flows.daemon)
    }
    do {
      try LaunchFailure.reportingErrors { try command.run() }
    } catch let code as ExitCode where 1...2 ~= code.rawValue {
      show(for: command)
      throw code
    }
  }

  private static func show(for command: any ParsableCommand) {
    switch command {
    case let ps as PsCommand: show(ps.containers, ps.connection.daemon)
    case let why as WhyCommand: show([why.from, why.to], why.connection.daemon)
    case let test as PolicyCommand.Test: show([test.from, test.to], test.connection.daemon)
    case let label as LabelCommand: show([label.container], label.connection.daemon)
    case let trace as TraceCommand: show([trace.port], trace.connection.daemon)
    case let capture as CaptureCommand: show(capture.port, capture.daemon)
    case let add as DNSAddCommand: show([add.names.request.container], add.daemon)
    case let attach as AttachCommand: show(attach.words, attach.connection.daemon)
    case let detach as DetachCommand:
      show(
        detach.words + [detach.namespace.netns.map(ContainerNamespace.label)],
        detach.connection.daemon)
    default: break
    }
  }

  static func show(_ arguments: [String?], _ daemon: DaemonSocketOptions) {
    let words: [String] = arguments.compactMap(\.self).filter {
      IPv4Address($0) == nil && IPv4Prefix($0) == nil && !$0.contains(":")
    }
    guard !words.isEmpty, !WeaveCompatibility.isUsed else { return }
    let client: APIClient = daemon.client
    let index = ContainerIndex(client)
    let others: [String] =
      ((try? client.call(API.listPeers)) ?? []).map(\.nickname)
      + ((try? client.call(API.listBalancedServices)) ?? []).map(\.service.name)
      + ((try? client.call(API.listImports)) ?? []).map(\.service.name)
    for word in words where !others.contains(word) && !others.contains(index.short(word)) {
      guard let hint: String = hint(for: word, in: index, others: others),
        !index.containers(withID: word).isEmpty || client.locate(word).isEmpty
      else { continue }
      StandardOutput.flush()
      StandardError.write(TerminalSanitiser.line("weft: \(hint)"))
    }
  }

  private static func hint(for word: String, in index: ContainerIndex, others: [String]) -> String?
  {
    let sharing: [String] = index.containers(withID: word).prefix(4)
      .map { "\($0.id ?? "") (\($0.names.first ?? ""))" }
    if sharing.count > 1 {
      return "several IDs begin with '\(word)'. Did you mean \(listed(sharing, "or"))?"
    }
    guard index.containers(called: word).isEmpty else { return nil }
    let names: [String] = index.containers.flatMap(\.names) + others
    let meant: String? =
      nearestWord(to: index.short(word), among: names)
      ?? names.first { word.count > 2 && $0.contains(word) }
    return meant.map { "'\(word)' is unknown. Did you mean '\($0)'?" }
  }
}
