// SPDX-License-Identifier: Apache-2.0

package import HostNetwork
package import Inet
package import Mesh
package import Reports
package import Routing

// Values that parts in different modules exchange.

/// What others need to know of the underlay.
package struct UnderlayProperties: Equatable {
  /// What containers get that are attached now, in bytes.
  package var overlayMTU: Int
  /// What the interface to the other hosts carries, in bytes; nil if none is configured or it is
  /// missing.
  package var outerMTU: Int?
  /// As `MeshInput.onlyFamily`.
  package var onlyFamily: AddressFamily?

  package init(overlayMTU: Int, outerMTU: Int? = nil, onlyFamily: AddressFamily? = nil) {
    self.overlayMTU = overlayMTU
    self.outerMTU = outerMTU
    self.onlyFamily = onlyFamily
  }
}

/// How outer packets reach a host.
package enum UnderlayPath: Equatable {
  /// From our own frames, through the underlay's AF_XDP sockets.
  case direct(NextHop)
  /// By the kernel, through UDP sockets; the text says why not directly.
  case kernel(SocketRoute, because: String)
  /// Not at all, and why.
  case none(because: String)

  /// The largest packet that fits, in bytes.
  package var mtu: Int? {
    switch self {
    case .direct(let hop): hop.mtu
    case .kernel(let route, _): route.mtu
    case .none: nil
    }
  }

  /// The longest inner frame that an outer packet of `mtu` bytes carries as VXLAN in ESP.
  ///
  /// Around it are IPv4, ESP's header, IV and tag; in the text UDP and VXLAN headers and the
  /// trailer's two bytes, all of that a multiple of four.
  package static func encryptedFrameLengthMax(mtu: Int) -> Int { max(0, ((mtu - 52) & ~3) - 18) }

  /// Whether packets can take it.
  package var isOpen: Bool {
    if case .none = self { false } else { true }
  }
}

/// The UDP ports of the mesh.
package enum MeshPorts {
  /// The port where VXLAN of peers arrives: one above the mesh's own.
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

/// Who a container is, beside its names; the names of its fields are stored.
package struct ContainerIdentity: Codable, Equatable {
  /// Nil until somebody has said.
  package var labels: [String: String]?
  /// What Kubernetes calls it, `namespace/name`.
  package var pod: String?

  package init(labels: [String: String]? = nil, pod: String? = nil) {
    self.labels = labels
    self.pod = pod
  }

  /// That of a container about which there is nothing to say; it is not stored.
  package static let plain = ContainerIdentity(labels: [:])
}

/// Whether replicas have passed their checks, by `BalancedService.key(of:)`.
package typealias ReplicaHealth = [String: Bool]

/// One of the two lists of a `PortFilter`; the words are stored.
package enum FilterDirection: String, Codable, CaseIterable {
  case ingress, egress
}

/// A container at a port.
package struct AttachedContainer: Equatable {
  package let identity: IsolationRules.Identity
  /// What was chosen when it was attached; nil if nothing was.
  package let isIsolated: Bool?

  package init(mac: MACAddress, addresses: [IPv4Prefix], isIsolated: Bool?) {
    identity = IsolationRules.Identity(mac: mac, addresses: addresses)
    self.isIsolated = isIsolated
  }
}

/// An address for somebody who asked.
package struct AddressGrant: Equatable {
  package let address: IPv4Prefix
  /// Whether the holder did not have it before.
  package let isNew: Bool

  package init(address: IPv4Prefix, isNew: Bool) {
    self.address = address
    self.isNew = isNew
  }
}

extension BalancedService {
  /// Whether it has the name or the port of an export or import.
  package func collides(with other: ServiceRequest) -> Bool {
    name == other.name
      || publish.contains { $0.port == other.port && $0.isUDP == (other.transport == .udp) }
  }
}
