// SPDX-License-Identifier: Apache-2.0

internal import Components
package import DNS
internal import DNSAPI
internal import Inet
package import Store

/// The DNS state loaded from the store at startup.
package struct SavedDNSState {
  /// The records of local containers and external machines.
  package var names: [StoredDNSRecord] = []
  /// Load-balancing policies and weights.
  var rules: [StoredDNSBalancingRule] = []
  /// The names visible on all networks, keyed by `GlobalDNSName.key`.
  var common: [String: GlobalDNSName] = [:]
  /// Per-container resolver options, keyed by MAC address.
  var resolvers: [String: ResolverOptions] = [:]
  /// See `InterceptedNames`.
  var intercepted: [String: Interception] = [:]
  var remote: [PeerName: [RetainedNames]] = [:]
  /// False if the store could not be read.
  package var isKnown = true

  package init() {}

  package init(_ stored: StoredState, from path: String) throws(StoreError) {
    (names, rules) = (stored.names, stored.rules)
    common = try stored.records(.commonName, from: path)
    resolvers = try stored.records(.resolver, from: path)
    intercepted = try stored.records(.interceptedNames, from: path)
    let byName: [String: [RetainedNames]] = try stored.records(.remoteNames, from: path)
    for (name, names) in byName { if let peer = PeerName(name) { remote[peer] = names } }
  }
}

/// A manually added container name that resolves on all networks. The field names are persisted.
struct GlobalDNSName: Codable, Hashable {
  /// The fully qualified name in lower case.
  let hostname: String
  let address: IPv4Address

  init(_ entry: GossipedDNSRecord) {
    (hostname, address) = (entry.hostname.lowercased(), entry.address)
  }

  var key: String { "\(hostname) \(address)" }
}

extension StoreChange {
  /// Stores a local DNS record, or deletes it if the entry is a tombstone.
  package init(_ entry: GossipedDNSRecord) {
    let name = StoredDNSRecord(
      hostname: entry.hostname, container: entry.container, address: entry.address)
    self = entry.isLive ? .named(name) : .unnamed(name)
  }
}
