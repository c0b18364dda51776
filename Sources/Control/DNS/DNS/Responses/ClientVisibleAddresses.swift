// SPDX-License-Identifier: Apache-2.0

import Inet

/// The subset of a DNS name's addresses that is visible to a client.
struct ClientVisibleAddresses {
  /// How the queried name was qualified.
  enum QueryNameForm {
    /// Fully qualified.
    case full
    /// A single label.
    case short
    /// Several labels followed by Podman's domain, `dns.podman`.
    case dotted
    /// Several labels without our domain. This may be an Internet name, which an alias must shadow
    /// only within its own network.
    case bare
  }

  private enum Kind {
    case all
    /// Addresses on the client's networks, and those of external machines.
    case reachable
    /// Preferred addresses on the client's own networks.
    case preferred(in: IPv4Prefix?)
    /// Addresses published to all networks.
    case common
    /// Addresses on one of the client's networks, and those of external machines.
    case network(IPv4Prefix)
  }

  private let kind: Kind
  private let client: DNSClientProfile
  /// Whether to ignore the client's enclosing network, as for a possible Internet name.
  private let isStrict: Bool
  /// False for a fully qualified name, which ends with its host as in Weave Net.
  private let isRelative: Bool
  /// Whether this is for an AAAA query, which excludes external machines.
  private(set) var isIPv6: Bool = false
  /// Set when a replica asks for its own service: the replica's address is then the only answer.
  private(set) var own: IPv4Address?

  /// Returns nil if the name is not visible to the client.
  init?(of record: PackedRecord, askedAs form: QueryNameForm, by client: DNSClientProfile) {
    guard form == .full || form == .short || !record.needsFullName else { return nil }
    let isStrict: Bool = form == .bare
    (self.client, self.isStrict, isRelative) = (client, isStrict, form != .full)
    let places: Range<Int> = 0..<(record.kind == .addresses ? record.count : 0)
    if form != .full, !client.searchOrder.isEmpty,
      let subnet: IPv4Prefix = Self.firstSubnet(with: record, for: client, isStrict: isStrict)
    {
      kind = Self.kind(of: record, in: subnet, for: client)
    } else if !client.networks.isEmpty,
      places.contains(where: {
        client.reaches(record.address($0), isStrict: isStrict)
          && (form != .full || !record.isRetained($0))
      })
    {
      let hasPreferred: Bool =
        form != .full && places.contains { record.isPreferred($0, by: client) }
      kind = hasPreferred ? .preferred(in: nil) : .reachable
    } else if form == .full || form == .short && client.seesAllNetworks {
      kind = .all
    } else if form == .short, places.contains(where: { record.scope($0) != .network }) {
      kind = .common
    } else {
      return nil
    }
    guard places.isEmpty || places.contains(where: { contains($0, of: record) }) else { return nil }
  }

  /// Returns nil if the name has no address in `subnet`.
  init?(of record: PackedRecord, in subnet: IPv4Prefix, for client: DNSClientProfile) {
    guard record.hasAddress(in: subnet), !record.needsFullName else { return nil }
    isRelative = true
    (self.client, isStrict, kind) = (client, false, Self.kind(of: record, in: subnet, for: client))
    guard (0..<record.count).contains(where: { contains($0, of: record) }) else { return nil }
  }

  private static func firstSubnet(
    with record: PackedRecord, for client: DNSClientProfile, isStrict: Bool
  ) -> IPv4Prefix? {
    for network in client.searchOrder where record.hasAddress(in: network.subnet) {
      if !isStrict || network.subnet != client.enclosingNetwork?.subnet { return network.subnet }
    }
    return nil
  }

  private static func kind(
    of record: PackedRecord, in subnet: IPv4Prefix, for client: DNSClientProfile
  ) -> Kind {
    let hasPreferred: Bool = (0..<record.count).contains {
      record.isAddress($0, in: subnet) && record.isPreferred($0, by: client)
    }
    return hasPreferred ? .preferred(in: subnet) : .network(subnet)
  }

  /// Lets a replica find itself under its service's name, which it may listen on or check its
  /// health by. The fully qualified name still leads to the service.
  mutating func preferSelf(in record: PackedRecord, _ serviceOfReplica: [IPv4Address: IPv4Address])
  {
    guard isRelative, record.kind == .addresses else { return }
    for network in client.networks {
      guard let service: IPv4Address = serviceOfReplica[network.address] else { continue }
      for index in 0..<record.count
      where record.address(index) == service.bits && contains(index, of: record) {
        return own = network.address
      }
    }
  }

  /// Narrows the selection for an AAAA query. Returns nil if no address remains.
  func forIPv6(of record: PackedRecord) -> ClientVisibleAddresses? {
    var rest: ClientVisibleAddresses = self
    rest.isIPv6 = true
    return (0..<record.count).contains { rest.contains($0, of: record) } ? rest : nil
  }

  /// Whether the record's address at `index` is selected.
  func contains(_ index: Int, of record: PackedRecord) -> Bool {
    if isIPv6, record.scope(index) == .outside { return false }
    if record.isRetained(index), !isLastResort(index, of: record) { return false }
    if record.scope(index) == .confined {
      guard !isIPv6, client.networks.isEmpty || record.isPreferred(index, by: client) else {
        return false
      }
    }
    return switch kind {
    case .all: true
    case .reachable:
      record.scope(index) == .outside || client.reaches(record.address(index), isStrict: isStrict)
    case .preferred(let subnet):
      record.isPreferred(index, by: client)
        && subnet.map { record.isAddress(index, in: $0) } ?? true
    case .network(let subnet):
      record.scope(index) == .outside || record.isAddress(index, in: subnet)
    case .common: record.scope(index) != .network
    }
  }

  /// Whether a retained address is in a network of the client where the name has no live address.
  private func isLastResort(_ index: Int, of record: PackedRecord) -> Bool {
    // Retained addresses come last.
    let live: Range<Int> = 0..<(0..<record.count).partitionPoint { !record.isRetained($0) }
    return isRelative
      && client.networks.contains { network in
        record.isAddress(index, in: network) && !live.contains { record.isAddress($0, in: network) }
      }
  }
}

extension PackedRecord {
  fileprivate func isAddress(_ index: Int, in subnet: IPv4Prefix) -> Bool {
    subnet.contains(IPv4Address(bits: address(index)))
  }

  fileprivate func hasAddress(in subnet: IPv4Prefix) -> Bool {
    kind == .addresses && (0..<count).contains { isAddress($0, in: subnet) }
  }
}
