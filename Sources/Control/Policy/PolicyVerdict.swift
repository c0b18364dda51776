// SPDX-License-Identifier: Apache-2.0

/// What policies say to one connection, at both of its ends.
package struct PolicyVerdict: Codable, Equatable, Sendable {
  /// What they say at one end.
  package struct DirectionVerdict: Codable, Equatable, Sendable {
    /// Whether it passes there.
    package var admits: Bool
    /// The rule that decides; nil if no policy isolates this end.
    package var rule: String?

    /// Pairs them.
    package init(admits: Bool, rule: String?) {
      self.admits = admits
      self.rule = rule
    }
  }

  /// At the client.
  package var egress: DirectionVerdict
  /// At the server.
  package var ingress: DirectionVerdict

  /// Whether the connection comes about.
  package var admits: Bool { egress.admits && ingress.admits }

  /// Pairs the ends.
  package init(egress: DirectionVerdict, ingress: DirectionVerdict) {
    self.egress = egress
    self.ingress = ingress
  }
}
