// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork

/// Whether the interface to the other hosts gets a program, or is used through UDP sockets.
package enum UnderlayChoice {
  /// What decides about an interface, before anything is tried on it.
  struct Interface: Equatable {
    let name: String
    /// What made it, in the kernel's word; nil for hardware.
    var kind: String?
    var isEthernet = true
    var isLoopback = false

    /// Whether a program gets all frames one by one in native mode only.
    ///
    /// Sockets send many datagrams as one frame, which is cut by what it leaves through. A veth
    /// pair hands it over uncut, for nobody to read, unless it has a program in native mode.
    var needsNative: Bool { kind == "veth" }
  }

  /// Why an interface, nil if none is configured, is not to get a program; nil if that is to be
  /// tried.
  ///
  /// That is one of tc if the host `hasFastPath`, else one of XDP.
  static func obstacle(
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

extension UnderlayChoice {
  /// Who has the addresses and the traffic of an interface that is one of its ports.
  package struct Owner: Equatable, Sendable {
    /// What it is and is called, like `the bridge br0`.
    package let text: String
    /// Which interface is to be named instead; nil if the kernel does not tell.
    package let interface: String?

    /// Nil for what leaves both to its ports, such as a VRF.
    package init?(kind: String?, name: String) {
      switch kind {
      case "bridge", "bond", "team":
        text = "the \(kind ?? "") \(name)"
        interface = name
      case "openvswitch":
        text = "a bridge of Open vSwitch"
        interface = nil
      default: return nil
      }
    }

    /// What is wrong with a configuration that names a port of it.
    func problem(of port: String) -> String {
      "\(port) is a port of \(text), which has its address and its traffic; give"
        + " \(interface ?? "the interface with the address") under [underlay] interface, and"
        + " restart weftd"
    }
  }

  /// Why an interface cannot go through AF_XDP, whoever asks for it; nil if that can be tried.
  package static func obstacle(toXDPOn link: Link) -> String? {
    obstacle(mode: .xdp, interface: link.facts)
  }
}

extension Link {
  /// What decides whether it is used through AF_XDP.
  var facts: UnderlayChoice.Interface {
    UnderlayChoice.Interface(
      name: name, kind: kind, isEthernet: isEthernet, isLoopback: isLoopback)
  }
}
