// SPDX-License-Identifier: Apache-2.0

package import Config
package import HostNetwork
package import Inet
package import Reports

/// Whether the interface to the other hosts gets a program, or is used through UDP sockets.
package enum UnderlayModeSelector {
  /// What decides about an interface, before anything is tried on it.
  package struct Interface: Equatable {
    package let name: String
    /// What made it, in the kernel's word; nil for hardware.
    package var kind: String?
    package var isEthernet = true
    package var isLoopback = false

    /// Whether a program gets all frames one by one in native mode only.
    ///
    /// Sockets send many datagrams as one frame, which is cut by what it leaves through. A veth
    /// pair hands it over uncut, for nobody to read, unless it has a program in native mode.
    package var needsNative: Bool { kind == "veth" }
  }

  /// Why an interface, nil if none is configured, is not to get a program; nil if that is to be
  /// tried.
  ///
  /// That is one of tc if the host `hasFastPath`, else one of XDP.
  package static func blocker(
    mode: UnderlayMode, interface: Interface?, hasFastPath: Bool = false
  ) -> String? {
    guard let interface else { return "no interface is configured" }
    if mode == .socket { return "underlay.mode is \"socket\"" }
    if interface.isLoopback { return "\(interface.name) is the loopback interface" }
    guard interface.isEthernet else {
      return "\(interface.name) is \(interface.kind.map(noun(of:)) ?? "not an Ethernet interface")"
    }
    // One that others see through has an XDP program in the wrong place: what leaves and arrives
    // below it, or beside it, would pass by. Whoever asks for it can have it.
    guard mode == .automatic, let kind = interface.kind, !plainKinds.contains(kind) else {
      return nil
    }
    if hasFastPath, stackedKinds.contains(kind) { return nil }
    return "\(interface.name) is \(noun(of: kind))"
  }

  /// Kinds that are as good as hardware.
  private static let plainKinds: Set = ["veth"]
  /// Kinds on top of others, at whose own ingress tc sees all that is for their addresses.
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
  /// Why an interface cannot go through AF_XDP, whoever asks for it; nil if that can be tried.
  package static func blocker(toXDPOn link: Link) -> String? {
    blocker(mode: .xdp, interface: link.facts)
  }
}

extension Link {
  /// What decides whether it is used through AF_XDP.
  package var facts: UnderlayModeSelector.Interface {
    UnderlayModeSelector.Interface(
      name: name, kind: kind, isEthernet: isEthernet, isLoopback: isLoopback)
  }
}

/// An underlay that the kernel does not see, and its tap.
package struct UserspaceUnderlay: Equatable, Sendable {
  /// What its frames come and go by.
  package enum Port: Equatable, Sendable {
    /// The client that connects at the socket with this path.
    case memif(String)
    case dpdk(DPDKDevice)
  }

  package let port: Port
  /// This host's address in the outer network.
  package let address: UnderlayPrefix
  /// This host's hardware address there; nil: that of a NIC, else `02:00` and the four bytes of
  /// `address`, or of a hash of one of IPv6, which stays the same over restarts and is unique
  /// where the address is.
  package let mac: MACAddress?
  /// The longest outer packet, in bytes.
  package let mtu: Int

  /// Returns nil unless the mode is `memif` or `dpdk`.
  package init?(_ underlay: Configuration.Underlay) {
    let port: Port? = underlay.dpdk.map { .dpdk($0) } ?? underlay.memif.map { .memif($0) }
    guard let port, let address = underlay.address else { return nil }
    (self.port, self.address, mac, mtu) = (port, address, underlay.mac, underlay.mtu)
  }

  /// What the tap is made with; a NIC's address is known only when that is open.
  package var firstMAC: MACAddress {
    mac ?? MACAddress(bits: 0x0200_0000_0000 | UInt64(address.address.digest))
  }

  /// The path of memif's socket; nil for DPDK.
  package var socket: String? { if case .memif(let path) = port { path } else { nil } }

  /// What is wrong while its link is down.
  package var linkProblem: String {
    switch port {
    case .memif(let path): "the underlay has no client; connect one to \(path)"
    case .dpdk(let device):
      "the link of the underlay's \(device.name) is down; check the link partner"
    }
  }
}

/// An interface of the host; the mesh has links of its own.
package typealias Link = HostNetwork.Link
