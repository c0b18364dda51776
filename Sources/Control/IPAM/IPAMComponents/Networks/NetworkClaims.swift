// SPDX-License-Identifier: Apache-2.0

internal import Membership
internal import Components
internal import IPAMAPI
internal import Inet
package import Store

// Field names in this file are part of the wire and storage formats.

/// One host's use of a subnet for a named network.
struct NetworkClaim: Codable, Equatable {
  let name: String
  let subnet: IPv4Prefix
  /// When the first host created the network, in Unix seconds; nil while only proposed.
  var created: Int?
  /// True if the cluster has chosen the subnet. Versions before 0.6.0 omit the field.
  var isChosen: Bool?
  /// Whether one name has two subnets, or two names share addresses.
  func conflicts(with other: NetworkClaim) -> Bool {
    name == other.name ? subnet != other.subnet : subnet.intersects(other.subnet)
  }
}

/// All claims of one host. Only that host writes the record, and the highest version wins.
struct HostNetworkClaims: Codable, Equatable {
  static let countMax: Int = 1024
  static let versionMax: Int = 1 << 52

  let host: PeerName
  var nickname: String
  var version: Int = 0
  var claims: [NetworkClaim] = []

  var isValid: Bool {
    1...Self.versionMax ~= version && nickname.utf8.count <= 256 && claims.count <= Self.countMax
      && claims.allSatisfy {
        NetworkRequest.isName($0.name) && AddressArgument.problem(ofSubnet: $0.subnet) == nil
      }
  }
}

extension HostNetworkClaims {
  init(_ host: LimitedHost) {
    self.init(host: .unknown, nickname: host.nickname)
    // On the limited host, a granted network is older than any of the host's own.
    claims = host.networks.map {
      NetworkClaim(name: $0.name, subnet: $0.subnet, created: host.isLocal ? 1 : $0.created)
    }
  }
}

/// A message on the gossip channel `weft-networks`.
struct NetworkMessage: Codable {
  struct Query: Codable, Equatable {
    /// The version of the sender's record that introduced the proposal.
    let version: Int
    let subnet: IPv4Prefix
  }

  var records: [HostNetworkClaims]
  /// Asks for the recipient's claims and its use of a proposed subnet; nil in other messages.
  var query: Query?
  /// The query that this message answers, if any.
  var answered: Query?
  /// Addresses within or around the queried subnet that the sender uses without a name.
  /// Outside the allocation range, also a third host's claim.
  var occupied: IPv4Prefix?
  /// Whether the sender isolates a queried subnet outside the allocation range. Older versions
  /// omit the field.
  var isolates: Bool?
  /// Describes the sender's route that such a subnet overlaps, if any.
  var route: String?
  /// The creation time of the sender's ring for such a subnet, if any. Versions before 0.6.0 omit
  /// the field.
  var ringCreated: Int?
  /// True if the sender of a query waits for the unreachable hosts that may have its network.
  /// Versions before 0.7.0 omit the field.
  var heedsAbsent: Bool?
}

/// The stored state of `NetworkController`.
package struct SavedNetworks: Sendable {
  var records: [HostNetworkClaims] = []
  /// Subnets by the name of the local podman network.
  var podman: [String: IPv4Prefix] = [:]

  package init() {}

  package init(_ stored: StoredState, from path: String) throws(StoreError) {
    let all: [String: HostNetworkClaims] = try stored.records(.networkClaims, from: path)
    records = all.values.filter(\.isValid)
    podman = try stored.records(.podmanNetwork, from: path)
  }
}

extension IPv4Prefix {
  func intersects(_ other: IPv4Prefix) -> Bool { covers(other) || other.covers(self) }

  /// Whether containers can have this subnet, and it shares no address with the allocation range.
  func isUsable(outside range: IPv4Prefix) -> Bool {
    let linkLocal = IPv4Prefix(IPv4Address(bits: 0xA9FE_0000), clamping: 16)
    return !intersects(range) && length >= 8 && network.isUnicast && !intersects(linkLocal)
  }
}
