// SPDX-License-Identifier: Apache-2.0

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
    case preferred
    /// Addresses published to all networks.
    case common
  }

  private let kind: Kind
  private let client: DNSClientProfile
  /// Whether to ignore the client's enclosing network, as for a possible Internet name.
  private let isStrict: Bool
  /// Whether this is for an AAAA query, which excludes external machines.
  private(set) var isIPv6: Bool = false

  /// Returns nil if the name is not visible to the client.
  init?(of record: PackedRecord, askedAs form: QueryNameForm, by client: DNSClientProfile) {
    let isStrict: Bool = form == .bare
    (self.client, self.isStrict) = (client, isStrict)
    let places: Range<Int> = 0..<(record.kind == .addresses ? record.count : 0)
    if !client.networks.isEmpty,
      places.contains(where: { client.reaches(record.address($0), isStrict: isStrict) })
    {
      let hasPreferred: Bool =
        form != .full && places.contains { record.isPreferred($0, by: client) }
      kind = hasPreferred ? .preferred : .reachable
    } else if form == .full || form == .short && client.seesAllNetworks {
      kind = .all
    } else if form == .short, places.contains(where: { record.scope($0) != .network }) {
      kind = .common
    } else {
      return nil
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
    return switch kind {
    case .all: true
    case .reachable:
      record.scope(index) == .outside || client.reaches(record.address(index), isStrict: isStrict)
    case .preferred: record.isPreferred(index, by: client)
    case .common: record.scope(index) != .network
    }
  }
}
