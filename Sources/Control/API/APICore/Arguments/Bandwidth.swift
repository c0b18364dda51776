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

  private static let rates: ClosedRange<UInt64> = 1000...1_000_000_000_000_000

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
    for case let limit? in [ingress, egress] where !Self.rates.contains(limit.rate) {
      throw RequestValidationError(
        "a rate of \(limit.rate) bit/s is out of range", field: "bandwidth", accepted: Self.accepted
      )
    }
  }
}

extension Bandwidth {
  package static let labelKey: String = "weft.bandwidth"
  package static let acceptedInLabel: String =
    "a rate in kbit, mbit or gbit for both directions, like 20mbit, or at most one for each, like "
    + "out-1.5mbit or in-20mbit_out-5mbit; the lowest is 1kbit"

  /// Parses the value of the label. An underscore also separates entries, because `Labels` have no
  /// commas or spaces.
  package init?(label: String) {
    self.init(ingress: nil, egress: nil)
    for entry in label.lowercased().split(whereSeparator: { ",_".contains($0) || $0.isWhitespace })
    {
      let direction: String = ["in-", "out-"].first(where: entry.hasPrefix) ?? ""
      let (isIngress, isEgress): (Bool, Bool) = (direction != "out-", direction != "in-")
      guard let rate: UInt64 = Self.rate(entry.dropFirst(direction.count)),
        !isIngress || ingress == nil, !isEgress || egress == nil
      else { return nil }
      if isIngress { ingress = Limit(rate: rate) }
      if isEgress { egress = Limit(rate: rate) }
    }
    if ingress == nil, egress == nil { return nil }
  }

  private static func rate(_ text: Substring) -> UInt64? {
    let units: [Substring: Double] = ["kbit": 1e3, "mbit": 1e6, "gbit": 1e9]
    let digits: Substring = text.prefix { "0123456789.".contains($0) }
    guard let number = Double(digits), let unit: Double = units[text[digits.endIndex...]],
      let rate = UInt64(exactly: (number * unit).rounded()), rates.contains(rate)
    else { return nil }
    return rate
  }
}
