// SPDX-License-Identifier: Apache-2.0

import APICore
import StatusAPI

/// What `kubectl describe` shows about Weft's pod.
struct PodEvent: Hashable {
  /// The cause in UpperCamelCase, such as `UnderlayDown`.
  let reason: String
  let message: String
  /// False for progress, and for the notice that a cause is gone.
  let isWarning: Bool

  init(warning reason: String, _ message: String) {
    self.reason = reason
    self.message = message
    isWarning = true
  }

  init(progress reason: String, _ message: String) {
    self.reason = reason
    self.message = message
    isWarning = false
  }

  init(_ problem: Problem) {
    let words: [Substring] = problem.code.rawValue.split(separator: "_")
    let reason: String = words.map { $0.prefix(1).uppercased() + $0.dropFirst() }.joined()
    self.init(warning: reason, "\(problem.message) (\(problem.code.rawValue))")
  }

  init(resolving reason: String) {
    self.reason = "Resolved"
    message = "\(reason) no longer applies"
    isWarning = false
  }

  /// Returns a warning for each problem, and for what keeps new pods from getting a network.
  static func warnings(in status: StatusReport) -> [PodEvent] {
    let problems: [PodEvent] = status.codedProblems.map { PodEvent($0) }
    guard let obstacle: String = status.notReadyReason else { return problems }
    guard status.rolloutObstacle == nil else {
      return problems + [PodEvent(warning: "NetworkNotReady", obstacle)]
    }
    let message: String =
      "new pods get no address, because the subnet is full: delete pods, or delete the Nodes of "
      + "machines that are gone; weftd \(obstacle)"
    return problems + [PodEvent(warning: "SubnetFull", message)]
  }
}
