// SPDX-License-Identifier: Apache-2.0

/// Which of a name's addresses a client is given.
struct AddressSelection {
  /// How a name was asked for.
  enum QueryNameForm {
    /// With the domain.
    case full
    /// As a single label.
    case short
    /// With dots, and with podman's domain in place of ours.
    case dotted
    /// With dots and no domain: it may as well be a name of the Internet, which an alias must hide
    /// from nobody but its own network.
    case bare
  }

  private enum Kind {
    case all
    /// Those on the client's networks, and those of machines that are on none.
    case reachable
    /// Those that were given for all networks.
    case common
  }

  private let kind: Kind
  private let client: DNSClientProfile
  private let isStrict: Bool
  /// Whether it is only those that have an address of IPv6, which machines outside have not.
  private(set) var isIPv6: Bool = false

  /// Nil if the name does not exist for the client.
  init?(of record: PackedRecord, askedAs form: QueryNameForm, by client: DNSClientProfile) {
    let isStrict: Bool = form == .bare
    (self.client, self.isStrict) = (client, isStrict)
    let places: Range<Int> = 0..<(record.kind == .addresses ? record.count : 0)
    if !client.networks.isEmpty,
      places.contains(where: { client.reaches(record.address($0), isStrict: isStrict) })
    {
      kind = .reachable
    } else if form == .full || form == .short && client.seesAllNetworks {
      kind = .all
    } else if form == .short, places.contains(where: { record.scope($0) != .network }) {
      kind = .common
    } else {
      return nil
    }
  }

  /// Those of them that have an address of IPv6; nil if there is none.
  func forIPv6(of record: PackedRecord) -> AddressSelection? {
    var rest: AddressSelection = self
    rest.isIPv6 = true
    return (0..<record.count).contains { rest.contains($0, of: record) } ? rest : nil
  }

  /// Whether the address at a place of the record is among them.
  func contains(_ index: Int, of record: PackedRecord) -> Bool {
    if isIPv6, record.scope(index) == .outside { return false }
    return switch kind {
    case .all: true
    case .reachable:
      record.scope(index) == .outside || client.reaches(record.address(index), isStrict: isStrict)
    case .common: record.scope(index) != .network
    }
  }
}
