// SPDX-License-Identifier: Apache-2.0

package import Inet

/// What the kernel carries for the engine.
package struct FastPathReport: Codable, Sendable, Equatable {
  /// Frames that it has carried; they are among those that were received, and those sent.
  package var carried: UInt64
  /// Frames and GSO packets of containers that found no room on their way to the workers.
  package var lost: UInt64
  /// The hosts to which and from which it carries frames now.
  package var hosts: [UnderlayAddress]
  /// Why it carries less than it could, or nothing; empty if it does not.
  package var reason: String

  /// Describes it.
  package init(
    carried: UInt64 = 0, lost: UInt64 = 0, hosts: [UnderlayAddress] = [], reason: String = ""
  ) {
    self.carried = carried
    self.lost = lost
    self.hosts = hosts
    self.reason = reason
  }
}

extension TextReport {
  /// The lines of `weft status`.
  static func fastPath(_ report: FastPathReport?) -> [(String, String)] {
    guard let report else { return [] }
    let shown = report.hosts.prefix(4).map(\.description).joined(separator: " ")
    let more = report.hosts.count > 4 ? " and \(report.hosts.count - 4) more" : ""
    let hosts = report.hosts.isEmpty ? "no other host" : shown + more
    return [("Fast path", "\(report.carried) frames carried by the kernel; with \(hosts)")]
      + (report.reason.isEmpty ? [] : [("", report.reason)])
      + (report.lost == 0 ? [] : [("", "\(report.lost) lost, as workers did not keep up")])
  }
}
