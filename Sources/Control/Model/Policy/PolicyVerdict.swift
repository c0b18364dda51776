// SPDX-License-Identifier: Apache-2.0

/// The policy decision for a connection, at both of its ends.
package struct PolicyVerdict: Codable, Equatable, Sendable {
  /// The policy decision at one end of a connection.
  package struct DirectionVerdict: Codable, Equatable, Sendable {
    package var admits: Bool
    /// The deciding rule; nil if no policy isolates this end.
    package var rule: String?

    package init(admits: Bool, rule: String?) {
      self.admits = admits
      self.rule = rule
    }
  }

  /// The decision at the source.
  package var egress: DirectionVerdict
  /// The decision at the destination.
  package var ingress: DirectionVerdict

  /// Whether both ends allow the connection.
  package var admits: Bool { egress.admits && ingress.admits }

  package init(egress: DirectionVerdict, ingress: DirectionVerdict) {
    self.egress = egress
    self.ingress = ingress
  }
}
