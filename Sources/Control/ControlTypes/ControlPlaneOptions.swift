// SPDX-License-Identifier: Apache-2.0

package import DNS
package import Forwarding
package import IPAM
package import Inet
internal import Mesh
package import Reports
package import Sealing

/// What the configuration says.
package struct ControlPlaneOptions: Sendable {
  /// A remote VXLAN endpoint.
  package struct Endpoint: Sendable, Equatable {
    package var address: UnderlayAddress
    package var network: VirtualNetwork
    package var port: UInt16

    package init(address: UnderlayAddress, network: VirtualNetwork, port: UInt16) {
      self.address = address
      self.network = network
      self.port = port
    }
  }

  package var hostName: String
  /// The interface towards the other hosts; nil: all are reached through the kernel's sockets.
  package var underlay: String?
  /// How that interface may be used.
  package var underlayMode: UnderlayMode
  package var vxlanPort: UInt16
  /// Nil: what the underlay's MTU leaves.
  package var overlayMTU: Int?
  package var endpoints: [Endpoint]
  /// Ports to be made bad on purpose.
  package var faults: [PortFault]
  /// Whether a stop leaves containers' interfaces for the next start.
  package var keepsAttachments: Bool
  /// How peers find each other; nil: no mesh.
  package var mesh: MeshOptions?
  /// How addresses are given out; nil: they are not.
  package var allocation: AllocationOptions?
  /// The names of containers; nil: they have none.
  package var names: NameOptions?
  /// Whether the host's packet filter gets rules of ours.
  package var hasFirewall: Bool = false
  /// Whether policies judge the clients of ports that hosts pass on.
  package var keepsSource: Bool = false
  /// Whether the kernel carries what it can, if the engine has a table for it.
  package var isKernelCarrying: Bool = true
  /// How long the kernel goes on carrying after this process was killed.
  package var leaseSeconds: Int = ControlPlaneOptions.usualLeaseSeconds
  /// Whether outer headers get a packet's DSCP.
  package var copiesDSCP: Bool = false
  /// Which containers are isolated, and how.
  package var isolation: IsolationOptions = IsolationOptions()
  /// Nil: containers get no addresses of IPv6.
  package var ipv6Prefix: ClusterPrefix?
  /// The underlay that a tap stands for, if `underlayMode` says so.
  package var tappedUnderlay: TappedUnderlay?
  /// What is to be attached without anybody asking; each passes `validated()`.
  package var ports: [AttachRequest] = []

  /// The default of `leaseSeconds`.
  package static let usualLeaseSeconds: Int = 300

  /// What tells this host from others, and stays the same over restarts.
  package var identity: String { "\(hostName) \(mesh?.name.map { "\($0)" } ?? "")" }

  package init(
    hostName: String, underlay: String?, underlayMode: UnderlayMode = .automatic,
    vxlanPort: UInt16, overlayMTU: Int?, endpoints: [Endpoint], faults: [PortFault] = [],
    keepsAttachments: Bool, mesh: MeshOptions? = nil, allocation: AllocationOptions? = nil,
    names: NameOptions? = nil
  ) {
    self.hostName = hostName
    self.underlay = underlay
    self.underlayMode = underlayMode
    self.vxlanPort = vxlanPort
    self.overlayMTU = overlayMTU
    self.endpoints = endpoints
    self.faults = faults
    self.keepsAttachments = keepsAttachments
    self.mesh = mesh
    self.allocation = allocation
    self.names = names
  }
}

/// What the configuration says of the mesh.
package struct MeshOptions: Sendable {
  /// Our name; nil: one is derived from what this host is.
  package var name: PeerName?
  /// What our people call this host.
  package var nickname: String
  /// The port of TCP and UDP.
  package var port: UInt16
  /// The address to receive at; 0.0.0.0: all.
  package var listenAddress: UnderlayAddress
  /// Whether the file says that peers are to come by IPv6.
  package var listensOnIPv6: Bool = false
  /// Whom to be connected with, each as `PeerTarget` reads it.
  package var targets: [String]
  /// The secret of the whole mesh; nil: nothing is encrypted.
  package var password: Password?
  /// Secrets that others may have instead, for the time of a change; none of them is our own.
  package var acceptedPasswords: [Password]
  /// How frames may be sealed between Weft's hosts, the best first; nil: as this processor likes.
  ///
  /// Weave's routers are offered `secretbox` whatever this says.
  package var ciphers: [CipherSuite]?
  /// Seconds until frames are sealed with another key.
  package var rekeySeconds: Int
  /// Whether peers of peers are dialled.
  package var hasDiscovery: Bool
  /// Connections at most; 0: no limit.
  package var connectionCountMax: Int
  /// Paths to these need no encryption of frames.
  package var trustedSubnets: [UnderlayPrefix]

  /// The configuration's defaults, for a host.
  package init(nickname: String) {
    name = nil
    self.nickname = nickname
    port = 6783
    listenAddress = UnderlayAddress.any
    targets = []
    password = nil
    acceptedPasswords = []
    ciphers = nil
    rekeySeconds = 3600
    hasDiscovery = true
    connectionCountMax = 500
    trustedSubnets = []
  }
}

/// What the configuration says of the addresses that are given out.
package struct AllocationOptions: Sendable, Equatable {
  /// The range, and how it is divided.
  package var settings: AddressAllocator.Settings
  /// Why this host gives out none all the same; nil if it does.
  package var obstacle: String?
  /// Whether the range may be somebody else's network; a store that fails later changes nothing
  /// about that.
  package let isRangeInDoubt: Bool

  /// Puts options together.
  package init(settings: AddressAllocator.Settings, obstacle: String? = nil) {
    self.settings = settings
    self.obstacle = obstacle
    isRangeInDoubt = obstacle != nil
  }
}

/// What the configuration says of the names of containers.
package struct NameOptions: Sendable, Equatable {
  /// The domain, and what holds for all answers.
  package var zone: NameZone
  /// Where queries are answered beside the host's addresses on the overlay; 0.0.0.0: everywhere.
  package var addresses: Set<IPv4Address>
  /// The port of UDP and TCP that clients ask at.
  package var port: UInt16
  /// The file that names the servers to ask about all other names (resolv.conf(5)).
  package var resolverFile: String

  /// The configuration's defaults.
  package init(
    zone: NameZone = NameZone(), addresses: Set<IPv4Address> = [], port: UInt16 = 53,
    resolverFile: String = "/etc/resolv.conf"
  ) {
    self.zone = zone
    self.addresses = addresses
    self.port = port
    self.resolverFile = resolverFile
  }
}

/// What the configuration says under `[isolation]`.
package struct IsolationOptions: Equatable, Sendable {
  /// Which attachments are isolated.
  package enum Scope: String, CaseIterable, Sendable {
    /// Those whose address was found for them, and those that ask for it.
    case allocated
    /// All but those that ask not to be.
    case all
    /// Not one.
    case off
  }

  /// What becomes of a protocol.
  package enum Treatment: String, CaseIterable, Sendable {
    /// It is forwarded.
    case pass
    /// It is dropped and counted.
    case drop
  }

  /// Which attachments are isolated.
  package var scope: Scope = .allocated
  /// Subnets that are kept apart beside the range and those of this host's containers.
  package var subnets: [IPv4Prefix] = []
  /// Where addresses of IPv6 may be, beside the link-local one.
  package var ipv6Prefixes: [IPv6Subnet] = []
  /// What becomes of protocols other than IPv4, ARP and IPv6.
  package var otherEtherTypes: Treatment = .pass
  /// Those of them that pass in any case.
  package var etherTypes: [UInt16] = []

  /// As without the section.
  package init() {}
}

/// A part of the configuration that makes ports bad on purpose.
package struct PortFault: Sendable, Hashable {
  /// The word that stands for every container's port.
  package static let containers = "containers"
  /// The host's own port.
  package static let host = "weft0"

  /// The underlay's interface, `weft0`, or `containers`.
  package var interface: String
  /// What happens to its frames.
  package var settings: FaultSettings

  /// Pairs ports with what happens to their frames.
  package init(interface: String, settings: FaultSettings) {
    self.interface = interface
    self.settings = settings
  }
}

extension FaultReport {
  /// Tells settings in percent.
  package init(_ settings: FaultSettings) {
    func percent(_ rate: UInt32) -> Double { Double(rate) * 100 / Double(FaultSettings.scale) }
    self.init(
      seed: settings.seed, loss: percent(settings.loss),
      duplication: percent(settings.duplication), reordering: percent(settings.reordering),
      corruption: percent(settings.corruption), truncation: percent(settings.truncation))
  }
}
