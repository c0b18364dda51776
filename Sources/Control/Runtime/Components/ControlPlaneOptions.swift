// SPDX-License-Identifier: Apache-2.0

package import Config
package import DNS
package import IPAM
package import Inet
package import Membership

/// The configuration, and the values that are derived from it for this host.
package struct ControlPlaneOptions: Sendable {
  package var config: Configuration
  package var hostName: String
  /// Nil if address allocation is off.
  package var allocation: AllocationOptions?
  /// Nil if DNS is off.
  package var names: DNSOptions?
  /// Whether the control plane was given a packet filter to program.
  package var hasFirewall: Bool = false
  /// The host's keys and cluster membership at start-up; nil if it uses no keys.
  package var enrolment: Enrolment?
  /// Whether the keys existed before this start although the store did not, as after a restore.
  package var hasKeysWithoutStore: Bool = false

  package static let defaultLeaseSeconds: Int = Configuration().attachments.leaseSeconds

  /// `routes` are the host's routes, which the default address range must not overlap.
  package init(_ config: Configuration, hostName: String, routes: [IPv4Prefix] = []) {
    self.config = config
    self.hostName = hostName
    allocation = AllocationOptions(config, routes: routes)
    names = DNSOptions(config)
    if config.mesh.nickname.isEmpty { self.config.mesh.nickname = hostName }
  }

  /// Nil if the host is not part of a mesh.
  package var mesh: Configuration.Mesh? {
    get { config.mesh.ifPresent }
    set { config.mesh.ifPresent = newValue }
  }

  package var ipv6Prefix: ContainerIPv6Prefix? { config.ipam.ipv6Prefix }

  /// Whether the kernel fast path is used, if the engine has one.
  package var isKernelCarrying: Bool { config.datapath == .automatic }

  /// Distinguishes this host from others, and is stable across restarts.
  package var identity: String { "\(hostName) \(mesh?.name.map { "\($0)" } ?? "")" }
}

/// The address allocator's settings, derived from `[ipam]`.
package struct AllocationOptions: Sendable, Equatable {
  package var settings: AddressAllocator.Settings
  /// Why allocation is disabled despite being configured, if it is.
  package var blocker: String?
  /// Whether the range may overlap another network. Unlike `blocker`, unaffected by store failures.
  package let isRangeInDoubt: Bool
  /// Whether this is a limited host, which has address rings of its own.
  package var isAlone: Bool = false

  package init(settings: AddressAllocator.Settings, blocker: String? = nil) {
    self.settings = settings
    self.blocker = blocker
    isRangeInDoubt = blocker != nil
  }

  package init?(_ config: Configuration, routes: [IPv4Prefix]) {
    let ipam: ConfigurationSection<IPAMSchema> = config.ipam
    guard config.hasMesh, ipam.range != .nothing else { return nil }
    let peerCount: Int = ipam.hostCount ?? config.mesh.peers.count + 1
    let unseeded: RingBootstrap = ipam.isObserver ? .observer : .consensus(peerCount: peerCount)
    // An overlap with an explicit range has been reported as an error in the file.
    let overlap: String? = ipam.range == nil ? ipam.overlap(with: routes) : nil
    self.init(
      settings: AddressAllocator.Settings(
        range: ipam.network, defaultSubnet: ipam.defaultSubnet,
        start: ipam.seed.isEmpty ? unseeded : .seed(ipam.seed),
        takesOverAfter: ipam.takeoverHours.map { .seconds($0 * 3600) }),
      blocker: overlap.map { "\($0) Set another one as ipam.range, the same on all hosts" })
    settings.excluded = ipam.excluded
  }
}

/// The `[dns]` section, and the zone derived from `[dns]` and `[ipam]`.
package struct DNSOptions: Sendable, Equatable {
  package var config: Configuration.DNS = Configuration().dns
  package var zone = DNSZone()

  package init() {}

  package init?(_ whole: Configuration) {
    guard whole.hasMesh, whole.dns.domain != .nothing else { return nil }
    config = whole.dns
    if case .domain(let domain) = config.domain { zone.domain = domain }
    zone.timeToLive = config.timeToLive
    zone.ipv6Prefix = whole.ipam.ipv6Prefix
    zone.ranges = whole.ipam.range == .nothing ? [] : [whole.ipam.network]
  }
}

extension ControlPlaneOptions {
  /// This host's peer name, or `unknown` without a mesh.
  package var peerName: PeerName { mesh?.name ?? .unknown }
}
