// SPDX-License-Identifier: Apache-2.0

internal import Claims
package import APICore
internal import Components
internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Routing
internal import Store

/// The host ports forwarded to local containers. They are removed with the attachment.
///
/// A container on several networks may publish the same ports on each. The first interface, which
/// also has the default route, receives the traffic until it is detached.
package struct PublishedPorts {
  /// The ports published for one interface. The field names are persisted.
  package struct Record: Codable, Equatable {
    /// The container's network namespace path.
    package let netns: String
    private let bindings: [PortBinding]
    /// The IPv6 bindings, stored apart because older versions reject a binding with unknown fields.
    fileprivate let ipv6Bindings: [PortBinding]?
    /// Whether source NAT is unnecessary, because the container's default route is via this host.
    let keepsSource: Bool
    /// The publication order. The lowest rank takes precedence.
    var rank: Int = 0

    package init(netns: String, bindings: [PortBinding], keepsSource: Bool) {
      self.netns = netns
      let ipv6: [PortBinding] = bindings.filter { $0.hostIPv6 != nil }
      self.bindings = bindings.filter { $0.hostIPv6 == nil }
      ipv6Bindings = ipv6.isEmpty ? nil : ipv6
      self.keepsSource = keepsSource
    }

    var allBindings: [PortBinding] { bindings + (ipv6Bindings ?? []) }
  }

  /// The limit per host. Each binding is a rule that new connections must traverse.
  private static let countMax: Int = 4096

  /// The published ports of each container interface, by MAC address.
  private var records: [String: Record]
  /// Each container's MAC address, which is its key in `records`, and its first IP address.
  private var containersByPort: [PortIndex: (key: String, address: IPv4Address?)] = [:]

  init(saved: [String: Record]) { records = saved }

  /// Records the container at a port, or its removal if nil. Returns whether rules are affected.
  mutating func record(
    _ attachedContainer: AttachedContainer?, at port: PortIndex, _ outbox: inout EventOutbox
  ) -> Bool {
    guard let key = containersByPort[port]?.key ?? attachedContainer.map({ "\($0.identity.mac)" })
    else {
      return false
    }
    containersByPort[port] = attachedContainer.map { (key, $0.identity.addresses.first?.address) }
    guard records[key] != nil else { return false }
    if attachedContainer == nil { store(nil, as: key, &outbox) }
    return true
  }

  /// Deletes the records of containers that exited while weftd was down.
  mutating func forgetAbsent(_ outbox: inout EventOutbox) {
    let present: Set<String> = Set(containersByPort.values.map(\.key))
    for key in records.keys where !present.contains(key) { store(nil, as: key, &outbox) }
  }

  /// Replaces the published ports of the container at `port`.
  mutating func set(_ record: Record, at port: PortIndex, _ outbox: inout EventOutbox) {
    guard let key = containersByPort[port]?.key else { return }
    var ranked: Record = record
    ranked.rank = records[key]?.rank ?? (records.values.map(\.rank).max() ?? 0) &+ 1
    store(ranked, as: key, &outbox)
  }

  private mutating func store(_ record: Record?, as key: String, _ outbox: inout EventOutbox) {
    records[key] = record
    outbox.save([StoreChange(.publishedPorts, key, record)])
  }

  var claims: [Claim] { records.values.flatMap(\.claims) }

  func checkLimit(adding new: Record) throws(ControlPlaneError) {
    let count: Int = records.values.reduce(new.allBindings.count) { $0 + $1.allBindings.count }
    guard count <= Self.countMax else {
      throw .refused(
        .limitReached, "this host supports at most \(Self.countMax) published port ranges")
    }
  }

  /// The records of attached containers that have an address, ordered by rank.
  private var served: [(record: Record, address: IPv4Address)] {
    guard !records.isEmpty else { return [] }
    return containersByPort.values.compactMap { key, address in
      records[key].flatMap { record in address.map { (record: record, address: $0) } }
    }.sorted { $0.record.rank < $1.record.rank }
  }

  /// Returns the forwarding entries reachable from the host's overlay addresses, ordered by rank.
  func publications(from exposed: [IPv4Prefix]) -> [PublishedPort] {
    served.flatMap { record, address -> [PublishedPort] in
      let near: [IPv4Prefix] = exposed.filter { $0.contains(address) }
      guard let host = near.max(by: { $0.length < $1.length })?.address else { return [] }
      return record.allBindings.map {
        PublishedPort($0, to: address, from: host, keepsSource: record.keepsSource)
      }
    }
  }

  /// Returns a status message for each container with ports that cannot be served.
  func problems(from exposed: [IPv4Prefix], hasIPv6: Bool) -> [Problem] {
    let unserved: [String] = served.compactMap { record, address in
      guard !hasIPv6, let binding = record.ipv6Bindings?.first else { return nil }
      return "\(binding) is not published for \(address), because containers have no IPv6; set "
        + "ipam.ipv6_prefix on all hosts"
    }
    return unserved.coded(.ipv6Disabled)
      + served.filter { one in !exposed.contains { $0.contains(one.address) } }.map {
        Problem(
          .hostNotExposed,
          "ports are published for \($0.address), and this host has no address in its subnet; run"
            + " `weft expose net:SUBNET`")
      }
  }
}
