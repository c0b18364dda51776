// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Reports

extension ControlPlane {
  /// What the configuration says.
  package struct Options: Sendable {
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
    package var leaseSeconds: Int = Options.usualLeaseSeconds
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
    var identity: String { "\(hostName) \(mesh?.name.map { "\($0)" } ?? "")" }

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
}
