// SPDX-License-Identifier: Apache-2.0

package import Membership

/// A member that is retired once it has been unreachable for its term.
package struct EphemeralHost: Equatable, Sendable {
  /// The fingerprint of its keys. A machine that is imaged anew keeps its peer name, but not this.
  package let id: String
  package let term: Duration

  package init(id: String, term: Duration) { (self.id, self.term) = (id, term) }

  /// Returns nil for any other host.
  package init?(_ host: HostIdentity) {
    guard let tenure: Tenure = host.tenure else { return nil }
    self.init(id: host.id, term: .seconds(tenure.seconds))
  }
}

/// Why an ephemeral host is no longer a member.
package enum RetirementCause: String, Sendable {
  /// It was unreachable for its term, and may still run behind a partition.
  case absent
  /// It has announced its end and left the mesh, so its addresses are free at once.
  case departed
  /// A new key has its peer name. The former host may still run behind a partition.
  case replaced
}

extension ControlPlaneOptions {
  /// This host, if it is ephemeral.
  package var ephemeral: EphemeralHost? { enrolment.flatMap { EphemeralHost($0.host) } }
}
