// SPDX-License-Identifier: Apache-2.0

import Inet
import KubernetesAPI

/// Keeps the pods' addresses apart from the Service range and from the nodes' networks.
struct RangeChooser {
  /// Weave Net's range, and that of all clusters before 0.8.0 without `WEFT_RANGE`.
  static let defaultRange = IPv4Prefix(IPv4Address(bits: 0x0A20_0000), clamping: 12)
  /// In order of preference. Docker takes 172.17.0.0/16 and the networks after it.
  private static let candidates: [IPv4Prefix] =
    (stride(from: 32, through: 240, by: 16).map { "10.\($0).0.0/12" }
    + ["172.28.0.0/14", "172.24.0.0/14", "172.20.0.0/14", "198.18.0.0/15"])
    .compactMap { IPv4Prefix($0) }

  /// The networks of the cluster's ServiceCIDR objects; empty before Kubernetes 1.33.
  var serviceRanges: [IPv4Prefix] = []
  /// The address of the Service `kubernetes`, which is the first of the Service range.
  var firstClusterIP: IPv4Address?
  /// The destinations of this node's routes, except the default route and those of Weft.
  var routes: [IPv4Prefix] = []

  /// Returns the range of a new cluster. If no candidate is free, weftd reports the overlap.
  func range(for nodes: some Sequence<ClusterNode>) -> IPv4Prefix {
    // The API server accepted no larger Service range than /12 before it had ServiceCIDRs.
    let taken: [IPv4Prefix] =
      services(assuming: 12) + routes
      + nodes.flatMap(\.facts.addresses).map { IPv4Prefix($0, clamping: 32) }
    let free: IPv4Prefix? = Self.candidates.first { candidate in
      !taken.contains { $0.covers(candidate) || candidate.covers($0) }
    }
    return free ?? Self.defaultRange
  }

  /// Returns the parts of a range that belong to Services. A Service range of unknown size counts
  /// as /16, but as no more than half of the range.
  func exclusions(from range: IPv4Prefix) -> [IPv4Prefix] {
    services(assuming: max(16, range.length + 1)).filter { range.covers($0) && $0 != range }
  }

  /// Returns an error if a range leaves pods no address.
  func obstacle(to range: IPv4Prefix) -> KubeError? {
    serviceRanges.first { $0.covers(range) }.map {
      KubeError("the range \(range) lies within the Service range \($0): set another WEFT_RANGE")
    }
  }

  /// Without ServiceCIDRs, returns the largest network up to `length` that `firstClusterIP` begins.
  private func services(assuming length: UInt8) -> [IPv4Prefix] {
    guard serviceRanges.isEmpty, let firstClusterIP else { return serviceRanges }
    let start = IPv4Address(bits: firstClusterIP.bits & ~1)
    let shortest = UInt8(32 - start.bits.trailingZeroBitCount)
    return [IPv4Prefix(start, clamping: max(length, shortest))]
  }

  /// Parses /proc/net/route, whose numbers are addresses in little-endian hexadecimal.
  static func routes(in table: String) -> [IPv4Prefix] {
    table.split(separator: "\n").compactMap { line in
      let fields: [Substring] = line.split(whereSeparator: \.isWhitespace)
      guard fields.count >= 8, fields[0] != "weft0", let start = UInt32(fields[1], radix: 16),
        let mask = UInt32(fields[7], radix: 16), mask != 0
      else { return nil }
      return IPv4Prefix(IPv4Address(bits: start.byteSwapped), length: mask.nonzeroBitCount)
    }
  }
}
