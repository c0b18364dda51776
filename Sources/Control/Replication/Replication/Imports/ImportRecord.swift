// SPDX-License-Identifier: Apache-2.0

package import Inet
package import ServiceAPI

/// One host's import of a name for some networks. The field names are persisted.
package struct ImportRecord: Codable, Equatable {
  /// The address of the name in one network. It stays while the network does not exist.
  package struct Address: Codable, Equatable {
    /// An element of `ImportRequest.networks`.
    package let network: String
    package let prefix: IPv4Prefix
    /// In Unix seconds. Of several hosts' addresses, the oldest wins.
    package let allocatedAt: Int

    package init(network: String, prefix: IPv4Prefix, allocatedAt: Int) {
      (self.network, self.prefix, self.allocatedAt) = (network, prefix, allocatedAt)
    }
  }

  /// How many parts of a split network get an address.
  package static let subnetCountMax: Int = 4

  package var request: ImportRequest
  package let host: PeerName
  package var nickname: String
  /// The MAC address of the host's weft0.
  package var mac: MACAddress?
  /// In Unix seconds. The oldest import of a name is the primary one.
  package let createdAt: Int
  package var addresses: [Address] = []
  /// True if the host's files declare the import.
  package var isDeclared: Bool?
  /// True if the host is ephemeral. Like a host record, the import is then gossiped only while the
  /// host is present, and ends without a tombstone, since each host retires others by itself.
  package var isEphemeral: Bool?

  package init(_ request: ImportRequest, host: PeerName, nickname: String, createdAt: Int) {
    (self.request, self.host, self.nickname, self.createdAt) = (request, host, nickname, createdAt)
  }

  /// The name of the `ReplicatedRecord`.
  package var recordName: String { "\(request.name)@\(host)" }

  var isValid: Bool {
    (try? request.check()) != nil && IPv4Address(request.host) != nil
      && addresses.count <= Self.subnetCountMax * ImportRequest.networkCountMax
  }
}

/// An imported name in one subnet.
package struct ImportedName: Equatable {
  package let name: String
  package fileprivate(set) var address: ImportRecord.Address
  /// The primary import, and then the standbys in order.
  package fileprivate(set) var importers: [ImportRecord] = []

  /// The form in which flows and host records refer to it, as to a service of labels.
  package var id: String { LabelService.id(name, in: address.prefix.subnet) }
}

/// The imports of all hosts, and their addresses in the networks that exist.
package struct ClusterImports: Equatable {
  /// Sorted by name, and then primary first.
  package private(set) var records: [ImportRecord] = []
  /// By `ImportedName.id`.
  package private(set) var names: [String: ImportedName] = [:]
  /// The subnets of the named networks and the default network. Nil until known, and on a host
  /// that allocates no addresses.
  package private(set) var networks: [String: [IPv4Prefix]]?
  /// The connected hosts whose daemon has not shown that it knows imports.
  package var outdatedHosts: Set<PeerName> = []

  init() {}

  /// `taken` are the addresses of containers, which may have got one while its network was gone.
  init(
    _ all: some Sequence<ImportRecord>, networks: [String: [IPv4Prefix]]?, taken: Set<IPv4Address>
  ) {
    self.networks = networks
    records = all.sorted {
      ($0.request.name, $0.createdAt, $0.host) < ($1.request.name, $1.createdAt, $1.host)
    }
    for record in records {
      for one in record.addresses
      where record.request.networks.contains(one.network) && !taken.contains(one.prefix.address)
        && (networks == nil || subnets(of: one.network).contains(one.prefix.subnet))
      {
        let first = ImportedName(name: record.request.name, address: one)
        var name: ImportedName = names[first.id] ?? first
        let known: ImportRecord.Address = name.address
        if (one.allocatedAt, one.prefix.address) < (known.allocatedAt, known.prefix.address) {
          name.address = one
        }
        if name.importers.last != record { name.importers.append(record) }
        names[name.id] = name
      }
    }
  }

  /// Returns the subnets of an element of `ImportRequest.networks`; several if it is split.
  package func subnets(of network: String) -> [IPv4Prefix] {
    IPv4Prefix(network).map { [$0] } ?? networks?[network] ?? []
  }

  package func name(at address: IPv4Address) -> ImportedName? {
    names.values.first { $0.address.prefix.address == address }
  }

  /// The subnets into which a host imports.
  package func subnets(servedBy host: PeerName) -> Set<IPv4Prefix> {
    let own = names.values.filter { $0.importers.contains { $0.host == host } }
    return Set(own.map(\.address.prefix.subnet))
  }
}

extension ClusterView {
  /// Returns the addresses that an imported name has in the networks of some containers.
  package func importAddresses(called text: String, for clients: [IPv4Address]) -> [IPv4Address] {
    let subnets: [IPv4Prefix] = clients.flatMap { containerEntries[$0]?.member.subnets ?? [] }
    return Set(subnets).compactMap {
      imports.names[LabelService.id(short(text), in: $0)]?.address.prefix.address
    }.sorted()
  }

  /// Whether this host took its address in a subnet only to publish or to import.
  package func isExposedOnDemand(in subnet: IPv4Prefix) -> Bool {
    own.labels?.exposedSubnets.contains(subnet) == true
  }

  /// Returns the state of one host's import of a name; `name` is nil without an address.
  package func state(of record: ImportRecord, for name: ImportedName?) -> ImportReport.State {
    guard !imports.outdatedHosts.contains(record.host) else { return .outdated }
    guard let host = hostEntries.first(where: { $0.peer == record.host }),
      host.availability == .serving
    else { return .unreachable }
    guard let name, let isActive = host.hostRecord.imports?[name.id] else { return .waiting }
    return isActive ? .active : .standby
  }
}
