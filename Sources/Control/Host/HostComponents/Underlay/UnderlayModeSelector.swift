// SPDX-License-Identifier: Apache-2.0

internal import Components
package import Config
package import Forwarding
package import HostNetwork
package import Inet

/// Decides whether the underlay interface gets a BPF program or is used through UDP sockets.
package enum UnderlayModeSelector {
  /// The interface properties that the decision depends on.
  package struct Interface: Equatable {
    package let name: String
    /// The kernel's link kind, or nil for a physical interface.
    package var kind: String?
    package var isEthernet = true
    package var isLoopback = false

    /// Whether XDP must run in native mode.
    ///
    /// A veth pair delivers UDP GSO packets unsegmented, and so unreadable, unless it has a native
    /// XDP program.
    package var needsNative: Bool { kind == "veth" }
  }

  /// Returns why the interface should not get a BPF program, or nil if attaching should be tried.
  ///
  /// The program is tc if `hasFastPath`, and XDP otherwise. `isGeneric` rules out native XDP.
  package static func blocker(
    mode: UnderlayMode, interface: Interface?, hasFastPath: Bool = false, isGeneric: Bool = false
  ) -> String? {
    guard let interface else { return "no interface is configured" }
    if mode == .socket { return "underlay.mode is \"socket\"" }
    if interface.isLoopback { return "\(interface.name) is the loopback interface" }
    guard interface.isEthernet else {
      return "\(interface.name) is \(interface.kind.map(noun(of:)) ?? "not an Ethernet interface")"
    }
    // A bond passes a native program on to its ports, whose frames no socket on the bond gets.
    if mode == .xdp, interface.kind == "bond", !isGeneric { return "\(interface.name) is a bond" }
    // On a stacked device, traffic of lower or sibling devices would bypass XDP. An explicit mode
    // overrides this check.
    guard mode == .automatic, let kind = interface.kind, !plainKinds.contains(kind) else {
      return nil
    }
    if hasFastPath, stackedKinds.contains(kind) { return nil }
    return "\(interface.name) is \(noun(of: kind))"
  }

  /// Link kinds treated like physical interfaces.
  private static let plainKinds: Set = ["veth"]
  /// Stacked link kinds whose tc ingress hook sees all traffic for their addresses.
  private static let stackedKinds: Set = ["bridge", "bond", "vlan"]

  private static func noun(of kind: String) -> String {
    switch kind {
    case "bridge": "a bridge"
    case "bond": "a bond"
    case "team": "a team"
    case "vlan": "a VLAN"
    case "macvlan": "a macvlan"
    case "tun": "a tun or tap device"
    case "wireguard": "a WireGuard interface"
    default: "an interface of kind \(kind)"
    }
  }
}

extension UnderlayModeSelector {
  /// Returns why a link cannot use AF_XDP even when requested explicitly, or nil if it may.
  package static func blocker(toXDPOn link: Link, isGeneric: Bool) -> String? {
    blocker(mode: .xdp, interface: link.facts, isGeneric: isGeneric)
  }
}

extension Link {
  /// The properties that determine the underlay mode.
  package var facts: UnderlayModeSelector.Interface {
    UnderlayModeSelector.Interface(
      name: name, kind: kind, isEthernet: isEthernet, isLoopback: isLoopback)
  }
}

/// The settings of a memif or DPDK underlay, which the host reaches through a tap device.
package struct UserspaceUnderlay: Equatable, Sendable {
  package enum Port: Equatable, Sendable {
    /// The path of the memif socket.
    case memif(String)
    case dpdk(DPDKPort)
  }

  package let port: Port
  /// This host's underlay address.
  package let address: UnderlayPrefix
  /// This host's underlay MAC address. Defaults to the NIC's, or else to `02:00` followed by the
  /// IPv4 address or a hash of the IPv6 address, which is stable across restarts.
  package let mac: MACAddress?
  package let mtu: Int
  package let vlan: UInt16?

  /// Returns nil unless the mode is `memif` or `dpdk`.
  package init?(_ underlay: Configuration.Underlay) {
    let devices: [DPDKPort] = underlay.dpdk.map { DPDKPort($0, wantsTSO: false) }
    let device: DPDKPort? =
      underlay.bond.map { DPDKPort(DPDKBond($0, of: devices)) } ?? devices.first
    let port: Port? = device.map { .dpdk($0) } ?? underlay.memif.map { .memif($0) }
    guard let port, let address = underlay.address else { return nil }
    (self.port, self.address, mac, mtu) = (port, address, underlay.mac, underlay.mtu)
    vlan = underlay.vlan
  }

  /// The tap's initial MAC address. A NIC's address is known only once the device is open.
  package var firstMAC: MACAddress {
    mac ?? MACAddress(bits: 0x0200_0000_0000 | UInt64(address.address.digest))
  }

  package var socket: String? { if case .memif(let path) = port { path } else { nil } }

  /// The status message to show while the link is down.
  package var linkProblem: String {
    switch port {
    case .memif(let path): "the underlay has no client; connect one to \(path)"
    case .dpdk(let device):
      "the link of the underlay's \(device.name) is down; check the device and its link partner"
    }
  }
}

/// A host network interface, as opposed to a mesh link.
package typealias Link = HostNetwork.Link
