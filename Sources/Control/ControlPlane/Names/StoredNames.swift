// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Store

/// What was there of names when weftd stopped.
struct SavedNames {
  /// The names of this host's containers, and of machines outside.
  var names: [StoredName] = []
  /// How names are balanced.
  var rules: [StoredRule] = []
  /// Whether that could be read.
  var isKnown = true
}

extension StoreChange {
  /// What is to be written down of an entry of this host.
  init(_ entry: NameEntry) {
    let name = StoredName(
      hostname: entry.hostname, container: entry.container, address: entry.address)
    self = entry.isLive ? .named(name) : .unnamed(name)
  }
}
