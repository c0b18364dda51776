// SPDX-License-Identifier: Apache-2.0

internal import ControlTypes
package import DNS
internal import Inet
internal import Reports
package import Store

/// What was there of names when weftd stopped.
package struct SavedDNSState {
  /// The names of this host's containers, and of machines outside.
  package var names: [StoredName] = []
  /// How names are balanced.
  var rules: [StoredDNSRule] = []
  /// Which names of containers are for all networks, by their keys.
  var common: [String: GlobalDNSName] = [:]
  /// What was chosen for containers, by hardware address.
  var resolvers: [String: ResolverOptions] = [:]
  /// Whether that could be read.
  package var isKnown = true

  package init() {}

  package init(_ stored: StoredState, from path: String) throws(StoreError) {
    (names, rules) = (stored.names, stored.rules)
    common = try stored.records(.commonName, from: path)
    resolvers = try stored.records(.resolver, from: path)
  }
}

/// A name that a container was given by hand, which all networks hear; the names of its fields are
/// stored.
struct GlobalDNSName: Codable, Hashable {
  /// In lower case.
  let hostname: String
  let address: IPv4Address

  init(_ entry: NameEntry) { (hostname, address) = (entry.hostname.lowercased(), entry.address) }

  var key: String { "\(hostname) \(address)" }
}

extension StoreChange {
  /// What is to be written down of an entry of this host.
  package init(_ entry: NameEntry) {
    let name = StoredName(
      hostname: entry.hostname, container: entry.container, address: entry.address)
    self = entry.isLive ? .named(name) : .unnamed(name)
  }
}
