// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import IPAMAPI
import Inet

/// Reserves the `--ip` addresses of stopped containers. Docker releases an address at each stop, so
/// another container could otherwise get it.
actor StaticIPReservations {
  /// The IPAM owner of reserved addresses.
  static let holder: String = "docker, for stopped containers"

  private let control: ControlPlane
  /// The static addresses of all containers, running or not.
  private var wanted: Set<IPv4Prefix> = []
  /// Addresses that are being transferred to a container.
  private var leaving: [IPv4Address] = []

  /// Changes whenever a container gets a static address.
  private(set) var generation: Int = 0

  init(_ control: ControlPlane) { self.control = control }

  /// Replaces the set of static addresses, reserving free ones and releasing obsolete reservations.
  ///
  /// `starting` has the addresses that Docker lists without a network, as it does until a
  /// container's first start is complete. Returns false if the list is of an earlier `generation`.
  func hold(_ addresses: Set<IPv4Prefix>, starting: Set<IPv4Address>, listedAt: Int) async -> Bool {
    guard listedAt == generation else { return false }
    wanted = addresses.union(wanted.filter { starting.contains($0.address) })
    let holders: [AddressOwnerReport] = await control.holderReports()
    let held: [IPv4Prefix] = holders.first { $0.holder == Self.holder }?.addresses ?? []
    for prefix in held where !wanted.contains(prefix) {
      try? await control.takeBack(prefix.address, of: Self.holder)
    }
    let taken: Set<IPv4Address> = Set(holders.flatMap(\.addresses).map(\.address))
    for prefix in addresses where !taken.contains(prefix.address) { await keep(prefix.address) }
    return true
  }

  /// Whether any container has a static address.
  var isInUse: Bool { !wanted.isEmpty }

  /// Allocates a dynamic address, skipping static addresses that are momentarily free.
  nonisolated func allocate(_ subnet: IPv4Prefix?, for holder: String) async throws -> IPv4Prefix {
    try await withAllocationTimeout { [self] in
      let had: [IPv4Prefix] = await control.addresses(of: holder)
      while true {
        let found: IPv4Prefix = try await control.allocate(subnet, for: holder)
        guard await wanted.contains(where: { $0.address == found.address }), !had.contains(found)
        else { return found }
        try await control.takeBack(found.address, of: holder)
        await keep(found.address)
      }
    }
  }

  /// Reserves a just-released address if it is a static one.
  func keep(_ address: IPv4Address) async {
    guard !leaving.contains(address), let prefix = wanted.first(where: { $0.address == address })
    else { return }
    // Another host may hold the address or be unreachable; the container's next start reports that.
    try? await withAllocationTimeout(.seconds(2)) { [control] in
      try await control.claim(prefix, holder: Self.holder)
    }
  }

  /// Assigns a static address to `holder`. As on Docker's bridge, any container may request a
  /// reserved address.
  func give(_ prefix: IPv4Prefix, to holder: String) async throws {
    leaving.append(prefix.address)
    defer { if let index = leaving.firstIndex(of: prefix.address) { leaving.remove(at: index) } }
    try await control.takeBack(prefix.address, of: Self.holder)
    try await withAllocationTimeout { [control] in try await control.claim(prefix, holder: holder) }
    wanted.insert(prefix)
    generation += 1
  }
}
