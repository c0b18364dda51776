// SPDX-License-Identifier: Apache-2.0

internal import IPAMAPI
internal import Components
package import HostAPI
package import IPAM
package import Inet
package import Mesh

/// Tracks the addresses of attachments and the host, and when those of exited containers are
/// released.
///
/// API clients that allocate under their own owner ID must release their addresses themselves.
package struct AddressLeases {
  /// The addresses of one interface.
  struct Lease: Equatable {
    let holder: Owner
    var addresses: [IPv4Prefix]
    /// Whether this is the vhost-user port of a guest, which can arrive by live migration.
    var isGuest: Bool = false
  }

  /// An address whose owner is gone, with the time at which it is released.
  private struct PendingRelease {
    let holder: Owner
    /// When the address is to be released.
    var end: MeshInstant
  }

  /// How long an exited container keeps its addresses in case it restarts.
  static let grace = Duration.seconds(30)
  /// How long an address found in use without an allocation is withheld.
  static let quarantineTime = Duration.seconds(600)

  /// The active leases, keyed by host interface name.
  private(set) var present: [String: Lease] = [:]
  private var pendingReleases: [IPv4Address: PendingRelease] = [:]

  /// Schedules the saved container addresses for release, unless their owners reappear.
  package init(_ held: [AllocatedAddress], at now: MeshInstant) {
    for address in held where address.holder.isLeased {
      pendingReleases[address.prefix.address] = Self.pendingRelease(of: address.holder, at: now)
    }
  }

  /// A Docker container attached by weftd keeps its addresses until Docker removes it.
  private static func pendingRelease(of holder: Owner, at now: MeshInstant) -> PendingRelease {
    let isLinked: Bool = holder.linkedContainer != nil
    return PendingRelease(
      holder: holder, end: isLinked ? MeshInstant(nanoseconds: .max) : now.advanced(by: grace))
  }

  /// Cancels the pending release of an address that has already been released.
  mutating func forget(_ address: IPv4Address, of holder: Owner) {
    if isGone(holder, from: address) { pendingReleases[address] = nil }
  }

  /// Returns an attachment's owner, which survives an interface rename.
  ///
  /// Docker endpoints use the MAC address, because Docker allocates before the container exists.
  package func holder(of report: AttachmentReport) -> Owner {
    if DockerEndpoint.isBehind(report) { return .dockerEndpoint(report.mac) }
    return present[report.hostInterface]?.holder
      ?? Owner(AddressOwnerReport.attachment(netns: report.netns, interface: report.interface))
  }

  /// The active leases, sorted by host interface name.
  var all: [Lease] { present.sorted { $0.key < $1.key }.map(\.value) }

  /// Returns the active lease that contains an address.
  func lease(with address: IPv4Address) -> Lease? {
    all.first { $0.addresses.contains { $0.address == address } }
  }

  /// Records an interface's current addresses and returns those that it has lost.
  mutating func record(_ lease: Lease, behind interface: String) -> [IPv4Address] {
    let before = present.updateValue(lease, forKey: interface)?.addresses ?? []
    for prefix in lease.addresses { pendingReleases[prefix.address] = nil }
    return before.filter { !lease.addresses.contains($0) }.map(\.address)
  }

  /// Ends a lease. Returns its addresses for immediate release if the detach was requested, and
  /// otherwise starts their grace period.
  mutating func recordEnd(
    behind interface: String, isWanted: Bool, at now: MeshInstant
  ) -> [IPv4Address] {
    guard let lease = present.removeValue(forKey: interface) else { return [] }
    guard !isWanted else { return lease.addresses.map(\.address) }
    for prefix in lease.addresses {
      pendingReleases[prefix.address] = Self.pendingRelease(of: lease.holder, at: now)
    }
    return []
  }

  /// Extends a returning owner's grace periods to cover the longest possible attach.
  mutating func expect(_ holder: Owner, at now: MeshInstant) {
    let wait = Duration.seconds(AttachRequest.waitSecondsMax) + Self.grace
    for (address, pendingRelease) in pendingReleases where pendingRelease.holder == holder {
      pendingReleases[address]?.end = max(pendingRelease.end, now.advanced(by: wait))
    }
  }

  /// Releases the address of a new Docker container unless the container starts soon. Until then,
  /// no other container gets the address even if the subnet is full.
  mutating func awaitStart(at address: IPv4Address, of holder: Owner, at now: MeshInstant) {
    pendingReleases[address] = PendingRelease(holder: holder, end: now.advanced(by: .seconds(5)))
  }

  /// Ends the grace period of an address that `holder` claims. Returns the previous owner, if any.
  mutating func dismiss(_ address: IPv4Address, for holder: Owner) -> Owner? {
    guard let pendingRelease = pendingReleases[address], pendingRelease.holder != holder else {
      return nil
    }
    pendingReleases[address] = nil
    return pendingRelease.holder
  }

  /// Whether the holder's address is only awaiting release.
  func isGone(_ holder: Owner, from address: IPv4Address) -> Bool {
    pendingReleases[address]?.holder == holder
  }

  /// Ends all grace periods and returns the addresses to release.
  mutating func dismissAll() -> [(address: IPv4Address, holder: Owner)] {
    defer { pendingReleases = [:] }
    return pendingReleases.map { ($0.key, $0.value.holder) }
  }

  /// Withholds an address found in use without an allocation. Returns its placeholder owner.
  mutating func setAside(
    _ address: IPv4Address, usedBy station: MACAddress, at now: MeshInstant
  ) -> Owner {
    let holder: Owner = .station(station)
    pendingReleases[address] = PendingRelease(
      holder: holder, end: now.advanced(by: Self.quarantineTime))
    return holder
  }

  /// Removes and returns the addresses whose grace period has ended.
  mutating func due(at now: MeshInstant) -> [(address: IPv4Address, holder: Owner)] {
    guard !pendingReleases.isEmpty else { return [] }
    let due = pendingReleases.filter { $0.value.end <= now }
    for address in due.keys { pendingReleases[address] = nil }
    return due.map { ($0.key, $0.value.holder) }.sorted { $0.0.bits < $1.0.bits }
  }
}
