// SPDX-License-Identifier: Apache-2.0

import APICore
import ControlPlane
import IPAMAPI
import Inet

/// A Docker IPAM pool: a subnet and the range within it from which container addresses are
/// allocated.
struct AddressPool: Hashable, Sendable {
  /// The role of the Docker daemon that requests addresses.
  enum Requester: String {
    /// A standalone engine, which requests an address per container.
    case engine
    /// A Swarm manager, which requests addresses for all nodes.
    case manager
    /// A Swarm node, which repeats the requests for addresses that its manager allocated.
    case node
  }

  /// A placeholder pool that bypasses Docker's route overlap check. The gateway carries the real
  /// subnet.
  static let anySubnet: String = "0.0.0.0/0"

  let subnet: IPv4Prefix
  /// The part of `subnet` used for container addresses.
  let range: IPv4Prefix
  let requester: Requester
  /// Whether the subnet was outside the allocation range when the pool was requested.
  let isOutside: Bool

  /// The pool ID that Docker passes in later requests.
  var identifier: String {
    "\(subnet) \(range) \(requester.rawValue)" + (isOutside ? " outside" : "")
  }

  /// Returns `address` with the subnet's prefix length.
  func prefix(of address: IPv4Address) -> IPv4Prefix {
    IPv4Prefix(address, clamping: subnet.length)
  }
}

extension AddressPool {
  /// Parses a pool ID produced by `identifier`.
  init(identifier: String) throws(ServiceError) {
    let words = identifier.split(separator: " ").map(String.init)
    let isOutside: Bool = words.last == "outside"
    guard words.count == (isOutside ? 4 : 3), let subnet = IPv4Prefix(words[0]),
      let range = IPv4Prefix(words[1]),
      let requester = Requester(rawValue: words[2])
    else { throw ServiceError(.invalidRequest, "there is no pool '\(identifier.prefix(64))'") }
    self.init(subnet: subnet, range: range, requester: requester, isOutside: isOutside)
  }
}

extension ControlPlane {
  /// Throws if `subnet` overlaps a local or named network without being equal to it. The default
  /// subnet may contain named networks.
  func checkNoOverlap(of subnet: IPv4Prefix, with local: [IPv4Prefix]) throws {
    let named: [IPv4Prefix] = networkReports().map(\.subnet)
    let usual: IPv4Prefix? = allocationReport()?.defaultSubnet
    let other: IPv4Prefix? = (local + named).first { other in
      let (outer, inner) = subnet.length < other.length ? (subnet, other) : (other, subnet)
      return outer.length < inner.length && outer.covers(inner)
        && !(outer == usual && named.contains(inner))
    }
    guard let other else { return }
    throw ServiceError(
      .conflict,
      "\(subnet) overlaps \(other), which is another network: use one of the two, or a subnet "
        + "that does not overlap")
  }
}
