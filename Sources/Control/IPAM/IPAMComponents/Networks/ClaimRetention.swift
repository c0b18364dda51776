// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import IPAMAPI
internal import Inet
internal import Mesh

/// Decides which of this host's committed network claims are still needed.
struct ClaimRetention {
  /// How long a runtime has to create its network after the claim.
  private static let creationTimeout: Duration = .seconds(30)

  var usage = LocalSubnetUsage()
  /// The networks of this host's files, by name.
  private(set) var declared: [String: NetworkRequest] = [:]
  /// The subnets claimed here that nothing uses yet, each with the expiry of the claim.
  private var awaited: [IPv4Prefix: MeshInstant] = [:]

  /// Keeps a claim until a runtime has had time to use it.
  mutating func expectUse(of subnet: IPv4Prefix, at now: MeshInstant) {
    awaited[subnet] = now.advanced(by: Self.creationTimeout)
  }

  mutating func declare(_ requests: [NetworkRequest], ending ended: [NetworkClaim]) {
    declared = Dictionary(requests.map { ($0.name, $0) }) { $1 }
    for claim in ended { awaited[claim.subnet] = nil }
  }

  /// A declaration without a subnet follows the older part of a split network.
  func isDeclared(_ claim: NetworkClaim, in table: NetworkTable) -> Bool {
    guard let request: NetworkRequest = declared[claim.name] else { return false }
    return request.subnet.map { $0 == claim.subnet } ?? !table.splitSubnets.contains(claim.subnet)
  }

  /// Returns the subnets that are in use, or are expected to be.
  mutating func neededSubnets(at now: MeshInstant) -> Set<IPv4Prefix> {
    let used: Set<IPv4Prefix> = usage.subnets
    awaited = awaited.filter { now < $1 && !used.contains($0) }
    return used.union(awaited.keys)
  }
}
