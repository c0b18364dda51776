// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import ArgumentParser
import HostAPI
import StatusAPI

struct WaitCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "wait",
    abstract: "Wait until a container could start on this host.",
    discussion: """
      Waits until weftd answers, the underlay is up, the cluster has admitted this host, and an \
      address could be allocated; /readyz tests the same. What the files declare then has up to \
      \(declarationSeconds) s to take effect, and is otherwise named in a warning. So are a \
      token that the host does not follow, a start with the last valid files, and a restored host \
      that knows no other member.

      EXAMPLES
        weft wait && docker compose up -d
        weft wait --timeout 0

      \(ExitCodeHelp.section(success: "ready", failure: "not ready in time; the reason is printed"))
      """)

  private static let declarationSeconds: Int = 10

  @Option(help: ArgumentHelp("How long to wait; 0 checks once.", valueName: "seconds"))
  var timeout: UInt16 = 60

  @OptionGroup var daemon: DaemonSocketOptions

  func run() throws {
    var poller = DaemonPoller(daemon, seconds: Int(timeout))
    let status: StatusReport = try poller.call(API.status) { $0.notReadyReason == nil }
    if let reason: String = status.notReadyReason {
      throw LaunchFailure(
        "not ready after \(timeout) s: \(reason)", quoting: status.problems.joined(separator: "\n"))
    }
    poller.deadline = min(poller.deadline, .now + .seconds(Self.declarationSeconds))
    let progress: ReloadProgress? = try? poller.poll(API.reloadProgress) { $0.pending.isEmpty }
    let ignored: [Problem] = (status.problemDetails ?? []).filter {
      [.tokenMismatch, .configurationFallback, .restoredAlone].contains($0.code)
    }
    for line in (progress?.pending ?? []) + ignored.map(\.message) {
      StandardError.write(TerminalSanitiser.line("weft: warning: \(line)"))
    }
  }
}
