// SPDX-License-Identifier: Apache-2.0

package import HostNetwork
package import Inet
package import Mesh
package import Policy
package import Routing
package import ServiceAPI

// Values exchanged by components in different modules.

/// The underlay properties that other components depend on.
package struct UnderlayProperties: Equatable {
  /// The MTU for newly attached containers.
  package var overlayMTU: Int
  /// The underlay interface's MTU, or nil if the interface is unconfigured or missing.
  package var outerMTU: Int?
  /// See `MeshInput.onlyFamily`.
  package var onlyFamily: AddressFamily?
  /// The underlay interface's addresses that receive mesh traffic.
  package var addresses: [UnderlayAddress]
  /// The underlay interface's name, or nil if the interface is unconfigured or missing.
  package var interface: String?

  package init(
    overlayMTU: Int, outerMTU: Int? = nil, onlyFamily: AddressFamily? = nil,
    addresses: [UnderlayAddress] = [], interface: String? = nil
  ) {
    self.interface = interface
    self.addresses = addresses
    self.overlayMTU = overlayMTU
    self.outerMTU = outerMTU
    self.onlyFamily = onlyFamily
  }
}

/// How outer packets reach a host.
package enum UnderlayPath: Equatable {
  /// The data plane builds the outer headers and sends on the underlay port.
  case direct(NextHop)
  /// Through kernel UDP sockets, with the reason why the direct path is unusable.
  case kernel(SocketRoute, because: String)
  /// The host is unreachable.
  case none(because: String)

  package var mtu: Int? {
    switch self {
    case .direct(let hop): hop.mtu
    case .kernel(let route, _): route.mtu
    case .none: nil
    }
  }

  /// Returns the longest inner frame that fits in a VXLAN-in-ESP packet of `mtu` bytes.
  ///
  /// The IPv4 header, ESP header, IV and tag take 52 bytes. The payload, padded to a multiple of
  /// four, includes 18 bytes of UDP header, VXLAN header and ESP trailer.
  package static func encryptedFrameLengthMax(mtu: Int) -> Int { max(0, ((mtu - 52) & ~3) - 18) }

  /// Whether the host is reachable.
  package var isOpen: Bool {
    if case .none = self { false } else { true }
  }
}

/// The UDP ports of the mesh.
package enum MeshUDPPorts {
  /// Returns the VXLAN port that goes with a mesh port.
  package static func vxlan(_ port: UInt16) -> UInt16 { port &+ 1 }
}

/// A container on a VLAN.
package struct VLANMember {
  package let vlan: VLAN
  package let mac: MACAddress

  package init(vlan: VLAN, mac: MACAddress) {
    self.vlan = vlan
    self.mac = mac
  }
}

/// A container's labels and pod name, as matched by policies. The field names are persisted.
package struct ContainerIdentity: Codable, Equatable {
  /// Nil until the labels are known.
  package var labels: [String: String]?
  /// The Kubernetes pod, as `namespace/name`.
  package var pod: String?
  /// Set by `ReplicatorRequest.declared`, possibly before the labels are known.
  package var declaration: ContainerDeclaration?

  package init(labels: [String: String]? = nil, pod: String? = nil) {
    self.labels = labels
    self.pod = pod
  }

  /// A container known to have no labels. This default is not persisted.
  package static let plain = ContainerIdentity(labels: [:])
}

/// Whether each replica is healthy, keyed by `BalancedService.key(of:)`.
package typealias ReplicaHealth = [String: Bool]

/// The raw values are persisted.
package enum FilterDirection: String, Codable, CaseIterable {
  case ingress, egress
}

/// The addresses and isolation setting of the container at a port.
package struct AttachedContainer: Equatable {
  package let identity: IsolationRules.PermittedSourceAddresses
  /// The isolation requested at attach time, or nil for the default.
  package let isIsolated: Bool?

  package init(mac: MACAddress, addresses: [IPv4Prefix], isIsolated: Bool?) {
    identity = IsolationRules.PermittedSourceAddresses(mac: mac, addresses: addresses)
    self.isIsolated = isIsolated
  }
}

/// The result of an address allocation.
package struct AddressGrant: Equatable {
  package let address: IPv4Prefix
  /// False if the owner already held the address.
  package let isNew: Bool

  package init(address: IPv4Prefix, isNew: Bool) {
    self.address = address
    self.isNew = isNew
  }
}

extension BalancedService {
  /// Whether the service's name or a published port conflicts with an export or import.
  package func collides(with other: PortForwardRequest) -> Bool {
    name == other.name
      || publish.contains { $0.port == other.port && $0.isUDP == (other.transport == .udp) }
  }
}
