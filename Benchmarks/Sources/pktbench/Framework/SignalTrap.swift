// SPDX-License-Identifier: Apache-2.0

import Dispatch
import Glibc
import Workloads

/// Converts SIGINT, SIGTERM and SIGHUP into cancellation for its lifetime.
///
/// The first signal lets the scenario stop and clean up. After `graceSeconds` or a second signal,
/// the cleanup handlers run here and the process exits. Child processes have their own process
/// groups and do not receive ^C.
final class SignalTrap {
  /// How long a scenario may take to end by itself.
  static let graceSeconds = 10.0

  private static let numbers = [SIGINT, SIGTERM, SIGHUP]
  private let sources: [any DispatchSourceSignal]

  init(_ run: ScenarioRun) {
    let queue = DispatchQueue(label: "pktbench.signals")
    let (interruption, cleanUps) = (run.interruption, run.cleanUps)
    sources = SignalTrap.numbers.map { number in
      signal(number, SIG_IGN)
      let source = DispatchSource.makeSignalSource(signal: number, queue: queue)
      source.setEventHandler {
        if interruption.request() { SignalTrap.end(cleanUps) }
        queue.asyncAfter(deadline: .now() + SignalTrap.graceSeconds) { SignalTrap.end(cleanUps) }
      }
      source.resume()
      return source
    }
  }

  deinit {
    for source in sources { source.cancel() }
    for number in SignalTrap.numbers { signal(number, SIG_DFL) }
  }

  private static func end(_ cleanUps: CleanUps) {
    cleanUps.run()
    exit(ExitStatus.interrupted.rawValue)
  }
}
