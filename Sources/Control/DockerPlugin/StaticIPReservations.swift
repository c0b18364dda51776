// SPDX-License-Identifier: Apache-2.0

import ControlAPI
import Inet
import Reports

/// Holds the addresses that containers were given by `--ip` while those do not run.
///
/// Docker gives an address back at each stop, and the next container would get it.
actor StaticIPReservations {
  /// Who has them meanwhile.
  static let holder: String = "docker, for stopped containers"

  private let service: any DockerService
  /// Those of all containers that Docker has.
  private var wanted: Set<IPv4Prefix> = []
  /// Those that are on their way to a container.
  private var leaving: [IPv4Address] = []

  init(_ service: any DockerService) { self.service = service }

  /// Holds these from now on, wherever nobody has them, and no others.
  func hold(_ addresses: Set<IPv4Prefix>) async {
    wanted = addresses
    let holders: [AddressOwnerReport] = await service.holders()
    let held: [IPv4Prefix] = holders.first { $0.holder == Self.holder }?.addresses ?? []
    for prefix in held where !wanted.contains(prefix) {
      try? await service.takeBack(prefix.address, of: Self.holder)
    }
    let taken: Set<IPv4Address> = Set(holders.flatMap(\.addresses).map(\.address))
    for prefix in addresses where !taken.contains(prefix.address) { await keep(prefix.address) }
  }

  /// Whether there are any.
  var isInUse: Bool { !wanted.isEmpty }

  /// Gives an address of a subnet, but none of these that has been free for a moment.
  nonisolated func allocate(_ subnet: IPv4Prefix?, for holder: String) async throws -> IPv4Prefix {
    try await withAllocationTimeout { [self] in
      let had: [IPv4Prefix] = await service.addresses(of: holder)
      while true {
        let found: IPv4Prefix = try await service.allocate(subnet, for: holder)
        guard await wanted.contains(where: { $0.address == found.address }), !had.contains(found)
        else { return found }
        try await service.takeBack(found.address, of: holder)
        await keep(found.address)
      }
    }
  }

  /// Holds an address that has just become free, if it is one of them.
  func keep(_ address: IPv4Address) async {
    guard !leaving.contains(address), let prefix = wanted.first(where: { $0.address == address })
    else { return }
    // Another host may have it, or be away; that is found out at the container's start.
    try? await withAllocationTimeout(.seconds(2)) { [service] in
      try await service.claim(prefix, for: Self.holder)
    }
  }

  /// Gives an address to whoever names it; as on Docker's bridge that may be another container.
  func give(_ prefix: IPv4Prefix, to holder: String) async throws {
    leaving.append(prefix.address)
    defer { if let index = leaving.firstIndex(of: prefix.address) { leaving.remove(at: index) } }
    try await service.takeBack(prefix.address, of: Self.holder)
    try await withAllocationTimeout { [service] in try await service.claim(prefix, for: holder) }
    wanted.insert(prefix)
  }
}
