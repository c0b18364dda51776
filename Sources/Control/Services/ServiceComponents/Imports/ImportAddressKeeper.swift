// SPDX-License-Identifier: Apache-2.0

import Components
import Inet
import Replication
internal import ServiceAPI

/// Gives this host's imports an address in each of their networks: the one that the name has on
/// another host, or else a new one.
struct ImportAddressKeeper {
  private static let retrySeconds: Int = 5

  private enum Allocation {
    case pending
    case granted(IPv4Prefix)
    case failed(secondsLeft: Int)
  }

  /// Both are keyed by `ImportedName.id`.
  private var allocations: [String: Allocation] = [:]
  private var errors: [String: String] = [:]

  /// The name under which IPAM knows an import's address. It differs from that of any service.
  static func owner(of id: String) -> String { "import/\(id)" }

  /// Call each second. Returns whether `update` is due.
  mutating func tick() -> Bool {
    let count: Int = allocations.count
    for case (let id, .failed(let secondsLeft)) in allocations {
      allocations[id] = secondsLeft > 1 ? .failed(secondsLeft: secondsLeft - 1) : nil
    }
    return allocations.count < count
  }

  /// Returns false if the address is no longer wanted.
  mutating func finishAllocation(
    for owner: String, _ result: Result<IPv4Prefix, ControlPlaneError>
  ) -> Bool {
    guard let id = allocations.keys.first(where: { Self.owner(of: $0) == owner }) else {
      return false
    }
    switch result {
    case .success(let address): allocations[id] = .granted(address)
    case .failure(let error):
      (allocations[id], errors[id]) = (.failed(secondsLeft: Self.retrySeconds), "\(error)")
    }
    return true
  }

  /// Returns `records` with the addresses that they should have. `wallClock` is in Unix seconds.
  mutating func update(
    _ records: [ImportRecord], in imports: ClusterImports, wallClock: Int,
    _ outbox: inout EventOutbox
  ) -> [ImportRecord] {
    guard imports.networks != nil else { return records }
    var (records, missing): ([ImportRecord], Set<String>) = (records, [])
    for (index, record) in records.enumerated() {
      records[index].addresses = []
      for network in record.request.networks {
        let subnets: [IPv4Prefix] = imports.subnets(of: network)
        if subnets.isEmpty {
          records[index].addresses += record.addresses.filter { $0.network == network }
        }
        for subnet in subnets.prefix(ImportRecord.subnetCountMax) {
          let id: String = LabelService.id(record.request.name, in: subnet)
          let known: ImportRecord.Address? = imports.names[id]?.address
          if known == nil { missing.insert(id) }
          guard let prefix = known?.prefix ?? allocate(id, in: subnet, &outbox) else { continue }
          records[index].addresses.append(
            .init(network: network, prefix: prefix, allocatedAt: known?.allocatedAt ?? wallClock))
        }
      }
    }
    allocations = allocations.filter { missing.contains($0.key) }
    errors = errors.filter { missing.contains($0.key) }
    return records
  }

  /// Returns nil until the address has been granted.
  private mutating func allocate(
    _ id: String, in subnet: IPv4Prefix, _ outbox: inout EventOutbox
  ) -> IPv4Prefix? {
    switch allocations[id] {
    case .granted(let address): return address
    case .pending, .failed: return nil
    case nil:
      allocations[id] = .pending
      outbox.send(.addressWanted(by: .import(Self.owner(of: id)), in: subnet))
      return nil
    }
  }

  var problems: [Problem] {
    errors.map { Problem(.serviceWithoutAddress, "the import \($0) has no address: \($1)") }
  }
}
