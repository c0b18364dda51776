// SPDX-License-Identifier: Apache-2.0

package import ControlPlane
import IPAM
package import Inet

extension Configuration {
  /// The addresses that are given out.
  package enum AddressRange: Hashable, Sendable {
    /// None.
    case nothing
    /// Those of a network that somebody typed.
    case network(IPv4Prefix)

    /// Weave's, 10.32.0.0/12.
    static let usual = IPv4Prefix(IPv4Address(bits: 0x0A20_0000), clamping: 12)
  }

  /// Where containers' addresses of IPv6 are.
  package enum IPv6Choice: Hashable, Sendable {
    /// In the prefix that follows from the range.
    case automatic
    /// In the one that somebody typed.
    case prefix(ClusterPrefix)
  }

  /// What comes before a container's address to make one of IPv6; nil if it gets none.
  package var ipv6Prefix: ClusterPrefix? {
    switch (addresses.ipv6, addresses.range) {
    case (nil, _): nil
    case (.prefix(let prefix)?, _): prefix
    case (.automatic?, .network(let range)?): ClusterPrefix(derivedFrom: range)
    case (.automatic?, _): ClusterPrefix(derivedFrom: AddressRange.usual)
    }
  }

  /// How addresses are given out; used only if there is a mesh.
  package struct Addresses: Equatable, Sendable {
    /// Nil: the usual ones, if no route of this host leads there.
    package var range: AddressRange?
    /// The subnet of those who ask for none; nil: the range.
    package var defaultSubnet: IPv4Prefix?
    /// How many hosts there will be at first; nil: we and those we are told of.
    package var hostCount: Int?
    /// Who has the range at first; empty: that is to be agreed upon.
    package var seed: [PeerName]
    /// Whether others divide the range at first.
    package var isObserver: Bool
    /// Until the addresses of a host that is gone are taken over, in hours; nil: never.
    package var takeoverHours: Int?
    /// Nil: containers get no addresses of IPv6; it counts without a mesh, too.
    package var ipv6: IPv6Choice?
  }

  /// How addresses are given out, for the control plane; nil if they are not.
  package func allocationOptions(
    on machine: MachineFacts
  ) -> ControlPlane.AllocationOptions? {
    guard hasMesh, addresses.range != .nothing else { return nil }
    var range = AddressRange.usual
    if case .network(let typed) = addresses.range { range = typed }
    let start: RingStart =
      if !addresses.seed.isEmpty { .seed(addresses.seed) } else if addresses.isObserver {
        .observer
      } else { .consensus(peerCount: addresses.hostCount ?? mesh.peers.count + 1) }
    let settings = AddressAllocator.Settings(
      range: range, defaultSubnet: addresses.defaultSubnet, start: start,
      takesOverAfter: addresses.takeoverHours.map { .seconds($0 * 3600) })
    let obstacle = machine.route(into: range).map { route in
      "\(Self.overlap(of: range, with: route)) Set another one as ipam.range, the same on all hosts"
    }
    return ControlPlane.AllocationOptions(
      settings: settings, obstacle: addresses.range == nil ? obstacle : nil)
  }

  /// The words are those that Weave's users know.
  private static func overlap(of range: IPv4Prefix, with route: IPv4Prefix) -> String {
    "Network \(range) overlaps with existing route \(route) on host."
  }

  /// The file in which this daemon keeps what must survive a crash.
  package var storePath: String {
    if let store { return store }
    let path = api.socket.hasSuffix(".sock") ? String(api.socket.dropLast(5)) : api.socket
    for folder in ["/run/", "/var/run/"] where path.hasPrefix(folder) {
      return "/var/lib/\(path.dropFirst(folder.count)).db"
    }
    return "\(path).db"
  }

  /// Notes a range that somebody typed although the host reaches something else there.
  func checkAddresses(against machine: MachineFacts, into issues: inout ConfigurationIssues) {
    guard case .network(let range) = addresses.range, let route = machine.route(into: range) else {
      return
    }
    issues.add(
      line: origin.rangeLine, key: ConfigurationSettings.range.key.dottedName,
      "\(Self.overlap(of: range, with: route)) You must pick another range and set it on all"
        + " hosts.",
      accepted: "a network to which no route of this host leads; `ip route` lists them")
  }
}

extension MachineFacts {
  /// A route of the host that leads into a range, or contains it; nil if there is none.
  ///
  /// The default route, and those to the overlay itself, are in nobody's way.
  func route(into range: IPv4Prefix) -> IPv4Prefix? {
    routes.first { $0.contains(range.network) || range.contains($0.network) }
  }
}

extension ConfigurationReader {
  /// What `[ipam]` says.
  mutating func addresses(of section: Section) -> Configuration.Addresses {
    origin.rangeLine = section.members[ConfigurationSettings.range.key.name]?.line
    let range = value(ConfigurationSettings.range, in: section)
    let defaultSubnet = value(ConfigurationSettings.defaultSubnet, in: section) ?? nil
    if let range, let defaultSubnet { check(defaultSubnet, in: range, of: section) }
    return Configuration.Addresses(
      range: range ?? nil, defaultSubnet: defaultSubnet,
      hostCount: value(ConfigurationSettings.hostCount, in: section) ?? nil,
      seed: value(ConfigurationSettings.ringSeed, in: section) ?? [],
      isObserver: value(ConfigurationSettings.isObserver, in: section) ?? false,
      takeoverHours: value(ConfigurationSettings.takeoverHours, in: section) ?? nil,
      ipv6: value(ConfigurationSettings.ipv6Prefix, in: section) ?? nil)
  }

  private mutating func check(
    _ subnet: IPv4Prefix, in range: Configuration.AddressRange?, of section: Section
  ) {
    var whole = Configuration.AddressRange.usual
    if case .network(let typed) = range { whole = typed }
    guard !whole.contains(subnet.network) || subnet.length < whole.length else { return }
    let key = ConfigurationSettings.defaultSubnet.key
    issues.add(
      line: section.members[key.name]?.line, key: key.dottedName,
      "\(subnet) is not within the range \(whole)", accepted: key.accepted)
  }
}
