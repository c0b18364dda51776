// SPDX-License-Identifier: Apache-2.0

import APICore
import Inet

/// Finds the claims that overlap a claim, without visiting the others.
struct ClaimIndex {
  private static let portsPerBucket: UInt16 = 16

  private var buckets: [ClaimedResource: [Claim]] = [:]

  mutating func insert(_ claim: Claim) {
    for key in Self.keys(of: claim.resource) { buckets[key, default: []].append(claim) }
  }

  mutating func remove(_ claim: Claim) {
    for key in Self.keys(of: claim.resource) {
      buckets[key]?.removeAll { $0 == claim }
      if buckets[key]?.isEmpty == true { buckets[key] = nil }
    }
  }

  /// Returns the overlapping claims of other owners. A range of ports may be listed repeatedly.
  func rivals(of claim: Claim, isRequest: Bool = false) -> [Claim] {
    Self.keys(of: claim.resource).flatMap { buckets[$0] ?? [] }.filter {
      $0.owner != claim.owner && $0.resource.overlaps(claim.resource, orMight: isRequest)
    }
  }

  /// Whether several owners claim exactly this resource.
  func isContested(_ resource: ClaimedResource) -> Bool {
    let same = buckets[Self.keys(of: resource)[0], default: []].lazy.filter {
      $0.resource == resource
    }
    let first: ClaimOwner? = same.first?.owner
    return same.contains { $0.owner != first }
  }

  /// Overlapping resources have a key in common.
  private static func keys(of resource: ClaimedResource) -> [ClaimedResource] {
    switch resource {
    case .name(let name, _): [.name(name, on: nil)]
    case .hostPorts(let ports):
      (ports.range.lowerBound / portsPerBucket...ports.range.upperBound / portsPerBucket).map {
        .hostPorts(HostPorts($0, ports.transport))
      }
    case .networkName, .address, .virtualPort: [resource]
    }
  }
}
