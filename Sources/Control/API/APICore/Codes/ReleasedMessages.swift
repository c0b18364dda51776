// SPDX-License-Identifier: Apache-2.0

/// Recognises messages of daemons before 0.6.0, which sent no codes.
///
/// These texts are frozen: they do not follow changes to the current messages.
package enum ReleasedMessages {
  static func code(ofProblem text: String) -> ProblemCode {
    text.firstRange(of: "overlaps with existing") != nil ? .rangeOverlapsRoute : .unknown
  }

  package static func code(ofJoinRefusal text: String) -> RefusalCode {
    text.firstRange(of: "--name") != nil ? .nameTaken : .forbidden
  }

  package static func code(ofFinding text: String) -> FindingCode {
    if text.hasPrefix("neither is on this host; run this on one") { return .otherHosts }
    if text.hasSuffix("; try to connect, then run this again") { return .noTraffic }
    if text.hasSuffix("was reset: nothing is listening on that port") { return .notListening }
    if text.hasSuffix("listens now; if that recurs, check its firewall") { return .listensNow }
    return .unknown
  }

  package static func isSelfConnection(_ text: String) -> Bool {
    text.hasPrefix("this is ourselves")
  }
}
