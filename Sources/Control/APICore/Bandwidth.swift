// SPDX-License-Identifier: Apache-2.0

/// How fast a container may receive and send.
package struct Bandwidth: Codable, Hashable, Sendable {
  /// A token bucket.
  package struct Limit: Codable, Hashable, Sendable {
    /// Bits a second.
    package var rate: UInt64
    /// Bits that may pass at once; nil: those of a tenth of a second.
    package var burst: UInt64?

    /// Describes one.
    package init(rate: UInt64, burst: UInt64? = nil) {
      self.rate = rate
      self.burst = burst
    }
  }

  /// What a request may have; the rates are those that Kubernetes takes.
  package static let accepted: String =
    "an object with ingress, egress or both, each with a rate of 1000 to 10^15 bit/s and an "
    + "optional burst in bits"

  /// For what it receives; nil: no limit.
  package var ingress: Limit?
  /// For what it sends; nil: no limit.
  package var egress: Limit?

  /// Pairs the limits.
  package init(ingress: Limit?, egress: Limit?) {
    self.ingress = ingress
    self.egress = egress
  }

  /// Throws if a rate is not accepted.
  package func check() throws(RequestError) {
    for case let limit? in [ingress, egress] where !(1000...1_000_000_000_000_000 ~= limit.rate) {
      throw RequestError(
        "a rate of \(limit.rate) bit/s is out of range", field: "bandwidth", accepted: Self.accepted
      )
    }
  }
}
