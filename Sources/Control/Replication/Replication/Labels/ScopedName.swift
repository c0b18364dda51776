// SPDX-License-Identifier: Apache-2.0

import DNS
package import Inet
import Policy

/// A name in a label, which means containers or an import of one network.
package struct ScopedName: Hashable {
  /// A container's name, which is looked up only within `subnet`.
  let text: String
  let subnet: IPv4Prefix

  package init(text: String, subnet: IPv4Prefix) { (self.text, self.subnet) = (text, subnet) }
}

extension ClusterView {
  package func addressesByScopedName() -> [ScopedName: [IPv4Address]] {
    var index: [ScopedName: [IPv4Address]] = [:]
    for member in containerEntries.map(\.member) {
      // Until a container is identified, any of its DNS names may come from its image.
      let names: Set<String> = Set(member.labels == nil ? [] : member.names)
        .subtracting(member.declaration?.imageNames?.map(short) ?? [])
        .union(member.declaration?.names ?? [])
      for prefix in member.prefixes
      where containerEntries[prefix.address]?.member.mac == member.mac {
        for text in names {
          index[ScopedName(text: text, subnet: prefix.subnet), default: []].append(
            prefix.address)
        }
      }
    }
    for one in imports.names.values {
      let prefix: IPv4Prefix = one.address.prefix
      index[ScopedName(text: one.name, subnet: prefix.subnet), default: []].append(prefix.address)
    }
    return index
  }
}

extension [ScopedName: [IPv4Address]] {
  /// `tasks.NAME` means the same containers as `NAME`, unless a container has the longer name.
  package func addresses(of name: ScopedName) -> [IPv4Address]? {
    self[name]
      ?? MemberNames.service(in: name.text).flatMap {
        self[ScopedName(text: $0, subnet: name.subnet)]
      }
  }
}
