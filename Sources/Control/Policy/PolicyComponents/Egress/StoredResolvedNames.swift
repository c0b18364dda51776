// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import DNS
internal import Inet
internal import Store

// Each entry is a record named `MAC ADDRESS NAME`, whose value is the expiry.
extension ResolvedNameCache {
  /// Restores the caches of all containers. Skips malformed records.
  static func restore(_ records: [String: Int]) -> [MACAddress: ResolvedNameCache] {
    var caches: [MACAddress: ResolvedNameCache] = [:]
    for (key, expiry) in records {
      let words: [String] = key.split(separator: " ").map(String.init)
      guard words.count == 3, let mac = MACAddress(words[0]),
        let address = UnderlayAddress(words[1]), let name = DomainName(words[2])
      else { continue }
      caches[mac, default: .init()].set(Entry(name: name, address: address), expiry: expiry)
      caches[mac]?.unsaved = []
    }
    return caches
  }

  mutating func takeChanges(of mac: MACAddress) -> [StoreChange] {
    defer { unsaved = [] }
    return unsaved.map {
      StoreChange(.resolvedName, "\(mac) \($0.address) \($0.name.policyText)", expiries[$0])
    }
  }
}
