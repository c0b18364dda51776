// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import ControlTypes
internal import Forwarding
internal import HostNetwork
internal import Inet
package import Reports
internal import Routing
internal import Store

/// The ports of this host that lead to its containers; they go with their attachments.
///
/// A container on several networks may publish the same ports on each. They lead to the interface
/// that was first, which also has the default route, and to the next one when that is detached.
package struct PublishedPorts {
  /// What one interface has published; the names of its fields are stored.
  package struct Record: Codable, Equatable {
    /// The container's namespace.
    package let netns: String
    let bindings: [PortBinding]
    /// Whether its default route leads to this host.
    let keepsSource: Bool
    /// Higher than that of all that were there before.
    var rank: Int = 0

    package init(netns: String, bindings: [PortBinding], keepsSource: Bool) {
      self.netns = netns
      self.bindings = bindings
      self.keepsSource = keepsSource
    }
  }

  /// Bindings of one host at most: each is a rule that new connections pass.
  private static let countMax: Int = 4096

  /// By the hardware address of the interface.
  private var records: [String: Record]
  private var occupants: [PortIndex: (key: String, address: IPv4Address?)] = [:]

  init(saved: [String: Record]) { records = saved }

  /// Somebody is behind a port, or with nil nobody; false if no rule depends on that.
  mutating func record(
    _ occupant: AttachedContainer?, at port: PortIndex, _ outbox: inout EventOutbox
  ) -> Bool {
    guard let key = occupants[port]?.key ?? occupant.map({ "\($0.identity.mac)" }) else {
      return false
    }
    occupants[port] = occupant.map { (key, $0.identity.addresses.first?.address) }
    guard records[key] != nil else { return false }
    if occupant == nil { store(nil, as: key, &outbox) }
    return true
  }

  /// Forgets those that ended while weftd did not run.
  mutating func forgetAbsent(_ outbox: inout EventOutbox) {
    let present: Set<String> = Set(occupants.values.map(\.key))
    for key in records.keys where !present.contains(key) { store(nil, as: key, &outbox) }
  }

  /// Has the container at a port publish these ports, and no others.
  mutating func set(_ record: Record, at port: PortIndex, _ outbox: inout EventOutbox) {
    guard let key = occupants[port]?.key else { return }
    var ranked: Record = record
    ranked.rank = records[key]?.rank ?? (records.values.map(\.rank).max() ?? 0) &+ 1
    store(ranked, as: key, &outbox)
  }

  private mutating func store(_ record: Record?, as key: String, _ outbox: inout EventOutbox) {
    records[key] = record
    outbox.save([StoreChange(.publishedPorts, key, record)])
  }

  /// Throws if a container other than that of `netns` has one of these ports, or there is no room.
  func check(_ bindings: [PortBinding], for netns: String?) throws(ControlPlaneError) {
    for record in records.values where record.netns != netns {
      for taken in record.bindings where bindings.contains(where: taken.overlaps) {
        throw .serviceInTheWay("\(record.netns) has published \(taken); give another port")
      }
    }
    let count: Int = records.values.reduce(bindings.count) { $0 + $1.bindings.count }
    guard netns == nil || count <= Self.countMax else {
      throw .serviceInTheWay("this host supports at most \(Self.countMax) published port ranges")
    }
  }

  /// Those that are there with an address, the first one first.
  private var served: [(record: Record, address: IPv4Address)] {
    guard !records.isEmpty else { return [] }
    return occupants.values.compactMap { key, address in
      records[key].flatMap { record in address.map { (record: record, address: $0) } }
    }.sorted { $0.record.rank < $1.record.rank }
  }

  /// For the packet filter of a host with these addresses on the overlay, in their order.
  func publications(from exposed: [IPv4Prefix]) -> [PublishedPort] {
    served.flatMap { record, address -> [PublishedPort] in
      let near: [IPv4Prefix] = exposed.filter { $0.contains(address) }
      guard let host = near.max(by: { $0.length < $1.length })?.address else { return [] }
      return record.bindings.map {
        PublishedPort($0, to: address, from: host, keepsSource: record.keepsSource)
      }
    }
  }

  /// Which lead nowhere from such a host, and what to do.
  func problems(from exposed: [IPv4Prefix]) -> [String] {
    served.filter { one in !exposed.contains { $0.contains(one.address) } }.map {
      "ports are published for \($0.address), and this host has no address in its subnet; run"
        + " `weft expose net:SUBNET`"
    }
  }
}

extension PortBinding {
  /// The port that an export or import takes.
  init(_ service: ServiceRequest) {
    self.init(
      hostPort: service.port, port: service.target.port,
      transport: service.transport == .udp ? .udp : .tcp)
  }
}
