// SPDX-License-Identifier: Apache-2.0

import Components
import ContainerRuntimeAPI
import IPAMComponents
import ControlPlane
import IPAMAPI
import Inet

/// Reserves the `--ip` addresses of stopped containers. Docker releases an address at each stop, so
/// another container could otherwise get it.
actor StaticIPReservations {
  private static let holder: String = AddressOwnerReport.staticAddresses

  private let control: ControlPlane
  /// The static addresses of all containers, running or not.
  private var wanted: Set<IPv4Prefix> = []
  /// Addresses that are being transferred to a container.
  private var leaving: [IPv4Address] = []

  /// The addresses that were given in place of others, with the reason.
  private var substitutions: [IPv4Address: ServiceError] = [:]
  /// Changes whenever a container gets a static address.
  private(set) var generation: Int = 0

  init(_ control: ControlPlane) { self.control = control }

  /// Replaces the set of static addresses, reserving free ones and releasing obsolete reservations.
  ///
  /// `starting` has the addresses that Docker lists without a network, as it does until a
  /// container's first start is complete. Returns false if the list is of an earlier `generation`.
  func hold(_ addresses: Set<IPv4Prefix>, starting: Set<IPv4Address>, listedAt: Int) async -> Bool {
    // Docker's list does not tell `--ip` from the proxy's mark, whose reservation may yield.
    let marked: Set<IPv4Prefix> = await control.marked(among: addresses)
    guard listedAt == generation else { return false }
    let addresses: Set<IPv4Prefix> = addresses.subtracting(marked)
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
  nonisolated func allocate(
    _ subnet: IPv4Prefix?, for holder: String, timeout: Duration = .seconds(20)
  ) async throws -> IPv4Prefix {
    try await withAllocationTimeout(timeout) { [self] in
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
    substitutions[address] = nil
    guard !leaving.contains(address), let prefix = wanted.first(where: { $0.address == address })
    else { return }
    // Another host may hold the address or be unreachable; the container's next start reports that.
    try? await withAllocationTimeout(.seconds(2)) { [control] in
      try await control.claim(prefix, holder: Self.holder)
    }
  }

  /// Returns another address of `range` if the wanted one is not to be had. Docker says only
  /// afterwards whether the request came from a mark; see `checkSubstitution`.
  func give(
    _ prefix: IPv4Prefix, orAnyOf range: IPv4Prefix, to holder: String
  ) async throws -> IPv4Address {
    do {
      try await control.checkUncontested(prefix.address)
      try await give(prefix, to: holder)
      return prefix.address
    } catch  where [.conflict, .unavailable].contains(ServiceError(error).kind) {
      // Together with the claim, this stays below Docker's timeout.
      guard let other = try? await allocate(range, for: holder, timeout: .seconds(8)).address else {
        throw error
      }
      if other != prefix.address { substitutions[other] = ServiceError(error) }
      return other
    }
  }

  /// Throws the conflict if an endpoint has got another address than its `--ip`.
  func checkSubstitution(of endpoint: DockerPluginRequest.Endpoint) throws {
    guard let address = IPv4Prefix(endpoint.Interface?.Address ?? "")?.address,
      let conflict = substitutions.removeValue(forKey: address),
      endpoint.Options?[AddressMark.option] == nil
    else { return }
    throw conflict
  }

  /// Assigns a static address to `holder`. As on Docker's bridge, any container may request a
  /// reserved address.
  private func give(_ prefix: IPv4Prefix, to holder: String) async throws {
    leaving.append(prefix.address)
    defer { if let index = leaving.firstIndex(of: prefix.address) { leaving.remove(at: index) } }
    try await control.takeBack(prefix.address, of: Self.holder)
    try await withAllocationTimeout { [control] in try await control.claim(prefix, holder: holder) }
    guard await control.marked(among: [prefix]).isEmpty else { return }
    wanted.insert(prefix)
    generation += 1
  }
}

extension ControlPlane {
  /// Throws if the marks of two containers that are not running name the address, as after a power
  /// cut.
  fileprivate func checkUncontested(_ address: IPv4Address) throws(ServiceError) {
    guard let owner = historyEntry(at: address)?.container, owner.recognition == .mark,
      let rival = containerAddresses().first(where: {
        $0.outdatedMark == address && !isAttached($0.prefix.address)
      })
    else { return }
    throw ServiceError(
      .conflict, "both \(owner.name) and \(rival.name) ask for \(address); give another address")
  }

  fileprivate func marked(among addresses: Set<IPv4Prefix>) -> Set<IPv4Prefix> {
    addresses.filter { historyEntry(at: $0.address)?.isMarked == true }
  }
}
