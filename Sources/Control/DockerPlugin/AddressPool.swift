// SPDX-License-Identifier: Apache-2.0

import ControlAPI
import Inet
import Reports

/// What Docker calls a pool: a subnet, of which containers perhaps get only a part.
struct AddressPool: Hashable, Sendable {
  /// Who asks for its addresses.
  enum Requester: String {
    /// A Docker on its own, for each container.
    case engine
    /// A swarm's manager, for the containers of all nodes.
    case manager
    /// A swarm's node, once more for what its manager was given.
    case node
  }

  /// The subnet for which Docker does not look at the host's routes; the gateway has the real one.
  static let anySubnet: String = "0.0.0.0/0"

  /// The network.
  let subnet: IPv4Prefix
  /// Where containers' addresses are from.
  let range: IPv4Prefix
  let asker: Requester

  /// What Docker calls it from then on.
  var identifier: String { "\(subnet) \(range) \(asker.rawValue)" }

  /// An address with the length of the subnet's prefix.
  func prefix(of address: IPv4Address) -> IPv4Prefix {
    IPv4Prefix(address, clamping: subnet.length)
  }
}

extension AddressPool {
  /// Reads an identifier; throws if it is none of ours.
  init(identifier: String) throws(ServiceError) {
    let words = identifier.split(separator: " ").map(String.init)
    guard words.count == 3, let subnet = IPv4Prefix(words[0]), let range = IPv4Prefix(words[1]),
      let asker = Requester(rawValue: words[2])
    else { throw ServiceError(.invalidRequest, "there is no pool '\(identifier.prefix(64))'") }
    self.init(subnet: subnet, range: range, asker: asker)
  }
}

extension IPv4Prefix {
  /// Throws if this subnet has addresses in common with one of these and is not the same.
  func checkApart(from networks: [IPv4Prefix]) throws(ServiceError) {
    guard let other = networks.first(where: { covers($0) != $0.covers(self) }) else { return }
    throw ServiceError(
      .conflict,
      "\(self) overlaps \(other), which is another network: use one of the two, or a subnet that "
        + "does not overlap")
  }
}
