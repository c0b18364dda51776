// SPDX-License-Identifier: Apache-2.0

package import DNSAPI
package import HostAPI
package import Inet

/// Finds containers by name, ID or ID prefix, and names by address.
///
/// Other hosts' containers are known from their DNS records, which carry the runtime's ID.
package struct ContainerIndex: Sendable {
  /// A container of any host.
  package struct Container: Equatable, Sendable {
    /// The short ID, if a runtime assigned one.
    package var id: String?
    /// The container's display name, then its other DNS names.
    package var names: [String] = []
    package var addresses: [IPv4Address] = []
    /// The container's overlay interfaces; empty for a container of another host.
    package var attachments: [AttachmentReport] = []
  }

  package private(set) var containers: [Container] = []
  private let dnsDomain: String

  package init(attachments: [AttachmentReport], dns: DNSStatusReport?) {
    dnsDomain = dns?.domain.lowercased() ?? ""
    var found: [String: Container] = [:]
    var keys: [IPv4Address: String] = [:]
    for attachment in attachments {
      let key: String = attachment.container ?? attachment.netns
      var container: Container =
        found[key] ?? Container(id: attachment.container, names: [attachment.title])
      container.attachments.append(attachment)
      container.addresses += attachment.addresses.map(\.address)
      for prefix in attachment.addresses where attachment.vlan == nil { keys[prefix.address] = key }
      found[key] = container
    }
    let entries: [DNSEntryReport] = (dns?.entries ?? []).filter { $0.removedAt == 0 }
    let counts = Dictionary(entries.map { ($0.hostname, 1) }, uniquingKeysWith: +)
    // A replica's own name comes before its member name and the name that all replicas share.
    func rank(_ entry: DNSEntryReport) -> Int {
      2 * counts[entry.hostname, default: 0]
        + (entry.hostname.firstRange(of: "-on-") == nil ? 0 : 1)
    }
    for entry in entries.sorted(by: { rank($0) < rank($1) }) {
      let id: String? = Owner(entry.container).shortID
      let key: String = keys[entry.address] ?? id ?? "\(entry.address)"
      var container: Container = found[key] ?? Container()
      container.id = container.id ?? id
      container.names.append(short(entry.hostname))
      if keys.updateValue(key, forKey: entry.address) == nil {
        container.addresses.append(entry.address)
      }
      found[key] = container
    }
    containers = found.sorted { $0.key < $1.key }.map(\.value)
  }

  /// Whether `word` can be an ID or the beginning of one.
  package static func isIDPrefix(_ word: String) -> Bool {
    !word.isEmpty && DockerName.isIdentifier(word, length: word.utf8.count)
  }

  /// Returns the containers with a name or, failing that, with an ID that begins with `word`.
  package func containers(called word: String) -> [Container] {
    let named: [Container] = containers(named: word)
    return named.isEmpty ? containers(withID: word) : named
  }

  /// Returns nothing if `word` is also a name, as "db" may be.
  package func containers(withID word: String) -> [Container] {
    guard Self.isIDPrefix(word),
      word.count >= DockerName.shortLength || containers(named: word).isEmpty
    else { return [] }
    return containers.filter { $0.id?.hasPrefix(word.prefix(DockerName.shortLength)) == true }
  }

  private func containers(named word: String) -> [Container] {
    let exact: [Container] = containers.filter { container in
      container.attachments.contains { [$0.title, $0.netns, $0.hostInterface].contains(word) }
    }
    let name: String = short(word)
    return exact.isEmpty ? containers.filter { $0.names.contains(name) } : exact
  }

  /// Removes the cluster's domain from a name.
  package func short(_ name: String) -> String {
    let labels: [Substring] = name.lowercased().split(separator: ".")
    let suffix: [Substring] = dnsDomain.split(separator: ".")
    return labels.dropLast(labels.suffix(suffix.count) == suffix[...] ? suffix.count : 0)
      .joined(separator: ".")
  }
}
