// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import DNS
import FoundationEssentials
import Inet
import Presence

/// Exchanges the names in granted networks between limited hosts and full members.
///
/// Whoever controls a limited host can call a container anything, so a member accepts such a name
/// only as `NAME.HOST.DOMAIN`, and only for an address of the host's own.
struct LimitedHostNames {
  /// The `names` part of a view. The field names are sent.
  private struct View: Codable {
    struct Entry: Codable {
      /// Fully qualified from a member, and a single label from a limited host.
      let name: String
      let address: IPv4Address
      var container: String?
    }

    var entries: [Entry]
    /// A member's balancing rules for these names.
    var rules: Data?
  }

  static let countMax: Int = 256

  private var hosts: [LimitedHost] = []
  private var claimed: [PeerName: [View.Entry]] = [:]
  /// The revision of this host's records in the last views; nil if the grants have changed since.
  private var sentRevision: UInt64?

  /// Whether this host is the limited one.
  var isLimited: Bool { hosts.first?.isLocal == true }

  mutating func handle(_ event: Event, _ registry: inout NameRegistry, _ outbox: inout EventOutbox)
  {
    switch event {
    case .grantsInForce(let all):
      (hosts, sentRevision) = (all, nil)
      if all.isEmpty { outbox.send(.views(.names, [:])) }
    case .presence(let change) where change.affects(\.limited):
      claimed = claimed.filter { change.table.limited[$0.key] != nil }
    case .viewReceived(.names, let bytes, let peer):
      guard let view = try? JSONCoding.decode(View.self, from: Data(bytes)) else {
        return outbox.refuseUnicast(from: peer, problem: "a malformed list of names")
      }
      guard !isLimited else { return adopt(view, of: peer, &registry) }
      claimed[peer] = Array(view.entries.prefix(Self.countMax))
    default: return
    }
    registry.setLimitedNames(acceptedNames(in: registry.table.zone.domain))
  }

  /// Call after any change of the registry.
  mutating func sendChanges(of registry: NameRegistry, _ outbox: inout EventOutbox) {
    guard !hosts.isEmpty, sentRevision != registry.revision(of: registry.name) else { return }
    sentRevision = registry.revision(of: registry.name)
    var views: [PeerName?: [UInt8]] = [:]
    for host in hosts where host.peer != nil {
      views[host.isLocal ? nil : host.peer] =
        (try? JSONCoding.compact(view(for: host, of: registry))).map { Array($0) }
    }
    outbox.send(.views(.names, views))
  }

  private func view(for host: LimitedHost, of registry: NameRegistry) -> View {
    let (records, rules) = registry.ownNames(in: host.isLocal ? host.blocks : host.subnets)
    let entries: [View.Entry] = records.sorted {
      ($0.hostname, $0.address) < ($1.hostname, $1.address)
    }
    .map { View.Entry(name: $0.hostname, address: $0.address, container: $0.container) }
    guard host.isLocal else { return View(entries: entries, rules: Data(rules)) }
    let suffixLength: Int = ".\(registry.table.zone.domain)".count
    let labels: [View.Entry] = entries.map {
      View.Entry(name: $0.name.dropLast(suffixLength).lowercased(), address: $0.address)
    }
    return View(entries: Array(labels.filter { Self.isLabel($0.name) }.prefix(Self.countMax)))
  }

  private func adopt(_ view: View, of member: PeerName, _ registry: inout NameRegistry) {
    let records: [GossipedDNSRecord] = view.entries.map {
      GossipedDNSRecord(
        hostname: $0.name, container: $0.container ?? "", origin: member, address: $0.address)
    }
    // Without readable rules, the names still resolve, in random order.
    try? registry.replaceNames(of: member, by: records, rules: Array(view.rules ?? Data()))
  }

  private func acceptedNames(in domain: DomainName) -> [String: [IPv4Address]] {
    var names: [String: Set<IPv4Address>] = [:]
    for host in hosts {
      for entry in host.peer.flatMap({ claimed[$0] }) ?? []
      where Self.isLabel(entry.name) && host.owns(entry.address) {
        names["\(entry.name).\(host.nickname).\(domain)".lowercased(), default: []].insert(
          entry.address)
      }
    }
    return names.mapValues { $0.sorted() }
  }

  /// `tasks.HOST` would hide the list of a service that has the host's name.
  private static func isLabel(_ text: String) -> Bool {
    1...63 ~= text.utf8.count && "\(text)." != MemberNames.listPrefix
      && text.utf8.allSatisfy { 48...57 ~= $0 || 97...122 ~= $0 || "-_".utf8.contains($0) }
  }
}
