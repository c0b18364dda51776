// SPDX-License-Identifier: Apache-2.0

package import Membership

/// A member that is retired once it has been unreachable for its term.
package struct EphemeralHost: Equatable, Sendable {
  /// The fingerprint of its key. A machine that is imaged anew keeps its peer name, but not this.
  package let id: String
  package let term: Duration

  package init(id: String, term: Duration) { (self.id, self.term) = (id, term) }

  /// Returns nil for any other host.
  package init?(_ host: HostIdentity) {
    guard let tenure: Tenure = host.tenure else { return nil }
    self.init(id: fingerprint(of: host.handshakeKey), term: .seconds(tenure.seconds))
  }
}

extension ControlPlaneOptions {
  /// This host, if it is ephemeral.
  package var ephemeral: EphemeralHost? { enrolment.flatMap { EphemeralHost($0.host) } }
}
