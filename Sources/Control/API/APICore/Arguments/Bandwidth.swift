// SPDX-License-Identifier: Apache-2.0

/// Rate limits for a container's traffic.
package struct Bandwidth: Codable, Hashable, Sendable {
  /// A token bucket.
  package struct Limit: Codable, Hashable, Sendable {
    /// In bits per second.
    package var rate: UInt64
    /// The bucket size in bits; nil means 100 ms at `rate`.
    package var burst: UInt64?

    package init(rate: UInt64, burst: UInt64? = nil) {
      self.rate = rate
      self.burst = burst
    }
  }

  /// Describes valid values in error messages. The range of rates matches Kubernetes.
  package static let accepted: String =
    "an object with ingress, egress or both, each with a rate of 1000 to 10^15 bit/s and an "
    + "optional burst in bits"

  /// Limits traffic to the container; nil means unlimited.
  package var ingress: Limit?
  /// Limits traffic from the container; nil means unlimited.
  package var egress: Limit?

  package init(ingress: Limit?, egress: Limit?) {
    self.ingress = ingress
    self.egress = egress
  }

  /// Throws if a rate is out of range.
  package func check() throws(RequestValidationError) {
    for case let limit? in [ingress, egress] where !(1000...1_000_000_000_000_000 ~= limit.rate) {
      throw RequestValidationError(
        "a rate of \(limit.rate) bit/s is out of range", field: "bandwidth", accepted: Self.accepted
      )
    }
  }
}
