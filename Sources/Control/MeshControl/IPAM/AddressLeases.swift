// SPDX-License-Identifier: Apache-2.0

internal import ControlTypes
internal import HostNetwork
package import IPAM
internal import Inet
package import Mesh
package import Reports

/// Which addresses containers and the host itself have, and when those that have gone lose theirs.
///
/// Others (a container's identifier that somebody gave with a request) give back what they have
/// themselves.
package struct AddressLeases {
  /// An interface with addresses.
  struct Lease: Equatable {
    /// By what its addresses are kept.
    let holder: String
    var addresses: [IPv4Prefix]
  }

  /// An address whose holder has gone.
  private struct PendingRelease {
    let holder: String
    var end: MeshInstant
  }

  /// How long a container that ended by itself keeps its addresses, in case that it comes back.
  static let grace = Duration.seconds(30)
  /// How long an address is not given out that somebody uses who did not ask for it.
  static let asideTime = Duration.seconds(600)

  /// By host interface.
  private var present: [String: Lease] = [:]
  private var pendingReleases: [IPv4Address: PendingRelease] = [:]

  /// Begins with what was held when weftd stopped: whoever does not turn up has gone.
  package init(_ held: [AllocatedAddress], at now: MeshInstant) {
    for address in held
    where address.holder.hasPrefix("/") || Self.isStranger(address.holder)
      || AddressOwnerReport.isDockers(address.holder)
    {
      pendingReleases[address.prefix.address] = Self.farewell(of: address.holder, at: now)
    }
  }

  /// A container of Docker that weftd attaches keeps its addresses until Docker removes it.
  private static func farewell(of holder: String, at now: MeshInstant) -> PendingRelease {
    let isLinked = DockerName.container(linkedBy: holder) != nil
    return PendingRelease(
      holder: holder, end: isLinked ? MeshInstant(nanoseconds: .max) : now.advanced(by: grace))
  }

  /// An address was given back, so that nobody is waited for.
  mutating func forget(_ address: IPv4Address, of holder: String) {
    if isGone(holder, from: address) { pendingReleases[address] = nil }
  }

  /// By what the addresses of a container's interface are kept.
  package static func holder(netns: String, interface: String) -> String {
    AddressOwnerReport.attachment(netns: netns, interface: interface)
  }

  /// By what the addresses of an attachment are kept; it stays so if its interface is renamed.
  ///
  /// Docker asks for an address before it has a container, and knows only the hardware address.
  package func holder(of report: AttachmentReport) -> String {
    if DockerEndpoint.isBehind(report) { return AddressOwnerReport.docker(report.mac) }
    return present[report.hostInterface]?.holder
      ?? Self.holder(netns: report.netns, interface: report.interface)
  }

  /// Who is there, in the order of their interfaces' names.
  var all: [Lease] { present.sorted { $0.key < $1.key }.map(\.value) }

  /// Who is there with an address; nil if nobody is.
  func lease(with address: IPv4Address) -> Lease? {
    all.first { $0.addresses.contains { $0.address == address } }
  }

  /// Somebody is there behind a host interface, or has other addresses; returns which it had and
  /// has no more.
  mutating func record(_ lease: Lease, behind interface: String) -> [IPv4Address] {
    let before = present.updateValue(lease, forKey: interface)?.addresses ?? []
    for prefix in lease.addresses { pendingReleases[prefix.address] = nil }
    return before.filter { !lease.addresses.contains($0) }.map(\.address)
  }

  /// A container has gone; returns which addresses are free at once.
  mutating func recordEnd(
    behind interface: String, isWanted: Bool, at now: MeshInstant
  ) -> [IPv4Address] {
    guard let lease = present.removeValue(forKey: interface) else { return [] }
    guard !isWanted else { return lease.addresses.map(\.address) }
    for prefix in lease.addresses {
      pendingReleases[prefix.address] = Self.farewell(of: lease.holder, at: now)
    }
    return []
  }

  /// A container is about to come back, or to wait for another address at most so long.
  mutating func expect(_ holder: String, at now: MeshInstant) {
    let wait = Duration.seconds(AttachRequest.waitSecondsMax) + Self.grace
    for (address, farewell) in pendingReleases where farewell.holder == holder {
      pendingReleases[address]?.end = max(farewell.end, now.advanced(by: wait))
    }
  }

  /// Somebody else is to have an address; returns whose it was, if that one has gone.
  mutating func dismiss(_ address: IPv4Address, for holder: String) -> String? {
    guard let farewell = pendingReleases[address], farewell.holder != holder else { return nil }
    pendingReleases[address] = nil
    return farewell.holder
  }

  /// Whether an address is only kept for somebody who may come back.
  func isGone(_ holder: String, from address: IPv4Address) -> Bool {
    pendingReleases[address]?.holder == holder
  }

  /// Waits for nobody any more; returns whose addresses are free.
  mutating func dismissAll() -> [(address: IPv4Address, holder: String)] {
    defer { pendingReleases = [:] }
    return pendingReleases.map { ($0.key, $0.value.holder) }
  }

  /// Somebody uses an address without having asked for it; returns what to call that one.
  mutating func setAside(
    _ address: IPv4Address, usedBy station: MACAddress, at now: MeshInstant
  ) -> String {
    let holder = "\(Self.strangerPrefix)\(station)"
    pendingReleases[address] = PendingRelease(holder: holder, end: now.advanced(by: Self.asideTime))
    return holder
  }

  /// The addresses whose holders have gone for good by now.
  mutating func due(at now: MeshInstant) -> [(address: IPv4Address, holder: String)] {
    guard !pendingReleases.isEmpty else { return [] }
    let due = pendingReleases.filter { $0.value.end <= now }
    for address in due.keys { pendingReleases[address] = nil }
    return due.map { ($0.key, $0.value.holder) }.sorted { $0.0.bits < $1.0.bits }
  }

  private static let strangerPrefix = "station "

  private static func isStranger(_ holder: String) -> Bool { holder.hasPrefix(strangerPrefix) }
}

extension AddressOwnerReport {
  /// Who holds the address of a service, on the host whose part of the range it is in.
  package static func service(_ name: String) -> String { AddressAllocator.sharedPrefix + name }
}
