// SPDX-License-Identifier: Apache-2.0

package import ForwardingAPI
package import Inet

/// The status of the underlay network.
package struct UnderlayReport: Codable, Sendable, Equatable {
  package enum State: String, Codable, Sendable {
    /// The interface is in use, or none is configured and UDP sockets are used.
    case up
    /// The interface is down or has no carrier.
    case down
    case missing
    /// The interface is up but unusable; the status problems give the reason.
    case closed
  }

  /// The underlay's packet I/O mechanism.
  package enum UnderlayIOMethod: String, Codable, Sendable {
    /// AF_XDP, bypassing the kernel network stack.
    case xdp
    /// Kernel UDP sockets.
    case socket
    /// A tc program and AF_PACKET sockets.
    case segments
    /// Memory shared with a memif client.
    case memif
    /// A DPDK poll mode driver.
    case dpdk
  }

  /// The interface's name; nil if none is configured.
  package var interface: String?
  package var method: UnderlayIOMethod
  /// Why UDP sockets are used; empty with AF_XDP.
  package var methodReason: String
  /// How the XDP program is attached; nil if there is none.
  package var mode: PortIOMode?
  /// Why a faster `mode` is not used; may be empty.
  package var reason: String
  package var zeroCopy: Bool
  /// The interface's MTU in bytes.
  package var mtu: UInt32
  package var addresses: [IPv4Prefix]
  /// The interface's IPv6 addresses, excluding link-local ones; nil if there are none.
  package var ipv6Addresses: [UnderlayPrefix]?
  /// The loopback's addresses from which the default routes leave; nil if there are none.
  package var routedAddresses: [UnderlayAddress]?
  /// The router of a memif or DPDK underlay, if it has one.
  package var gateway: UnderlayAddress?
  /// The VLAN ID of a memif or DPDK underlay, if it has one.
  package var vlan: UInt16?
  /// Nil unless the underlay is a bond of DPDK devices.
  package var bond: BondReport?
  /// The UDP port that VXLAN is received on.
  package var vxlanPort: UInt16
  package var state: State

  package init(
    interface: String?, method: UnderlayIOMethod = .xdp, methodReason: String = "",
    mode: PortIOMode?,
    reason: String = "", zeroCopy: Bool = false, mtu: UInt32, addresses: [IPv4Prefix],
    vxlanPort: UInt16, state: State
  ) {
    self.interface = interface
    self.method = method
    self.methodReason = methodReason
    self.mode = mode
    self.reason = reason
    self.zeroCopy = zeroCopy
    self.mtu = mtu
    self.addresses = addresses
    self.vxlanPort = vxlanPort
    self.state = state
  }

  private enum CodingKeys: String, CodingKey {
    case interface, method, mode, reason, mtu, addresses, state, gateway, vlan, bond
    case methodReason = "method_reason"
    case ipv6Addresses = "ipv6_addresses"
    case routedAddresses = "routed_addresses"
    case zeroCopy = "zero_copy"
    case vxlanPort = "vxlan_port"
  }
}
