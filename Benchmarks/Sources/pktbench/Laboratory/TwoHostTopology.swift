// SPDX-License-Identifier: Apache-2.0

import CLaboratory
import CLinux
import HostNetwork
import Inet
import Workloads

/// Two linked hosts with one container each, all in separate network namespaces.
///
///     container: eth0 ── port0 :host: port1 ── port1 :host: port0 ── eth0 :container
///
/// By default, checksum offload, GSO and GRO are off in the containers and on the link. ARP entries
/// are static.
final class TwoHostTopology: Sendable {
  /// One host and its container.
  struct Side: Sendable {
    let container: LabNamespace
    let host: LabNamespace
    /// The host's end of the container's veth.
    let port: Link
    /// The host's end of the wire.
    let wire: Link
    let mac: MACAddress
    let address: IPv4Address
    /// The tunnel as this host sees it.
    let tunnel: Tunnel

    /// The address of the host's second container, if it gets one.
    var secondAddress: IPv4Address { IPv4Address(bits: address.bits + 2) }
  }

  /// The name of the implementation under test, for messages.
  let name: String
  /// The client or sender side, then the server or receiver side.
  let sides: [Side]

  static let defaultWireMTU = 1500
  private static let macs = [
    MACAddress(bits: 0x02_00_00_00_03_01), MACAddress(bits: 0x02_00_00_00_03_02),
  ]
  private static let addresses = [
    IPv4Address(bits: 0x0A20_0001), IPv4Address(bits: 0x0A20_0002),
  ]

  /// Returns the tunnel from the first host's point of view, with the default `innerMTU`.
  static func tunnel(wireMTU: Int) -> Tunnel {
    var tunnel = Tunnel.ofBench
    tunnel.wireMTU = wireMTU
    return tunnel
  }

  /// Creates the namespaces and veth pairs. `mtu` is the containers' MTU.
  ///
  /// With `hasOffloads`, the link has NIC-like offloads, and containers match `weft attach`: GSO
  /// and GRO, but no checksum offload or TSO.
  init(
    _ name: String, mtu: Int, wireMTU: Int = TwoHostTopology.defaultWireMTU,
    hasOffloads: Bool = false
  ) throws {
    self.name = name
    let rooms = try ["first", "second"].map { which in
      (host: try LabNamespace("\(which) host"), container: try LabNamespace("\(which) container"))
    }
    var tunnel = TwoHostTopology.tunnel(wireMTU: wireMTU)
    tunnel.innerMTU = mtu
    let (first, second) = (rooms[0], rooms[1])
    let wire = try first.host.configure { [tunnel] (netlink) throws(HostNetworkError) in
      var options = VethOptions(name: "port1", peerName: "port1")
      options.mac = tunnel.localMAC
      options.peerMAC = tunnel.remoteMAC
      options.mtu = tunnel.wireMTU
      return try netlink.createVethPair(options, peerIn: second.host.namespace)
    }
    _ = wire
    sides = try rooms.enumerated().map { number, netns in
      try TwoHostTopology.side(
        number, netns, tunnel: number == 0 ? tunnel : tunnel.fromTheOtherEnd,
        hasOffloads: hasOffloads)
    }
  }

  private static func side(
    _ number: Int, _ netns: (host: LabNamespace, container: LabNamespace), tunnel: Tunnel,
    hasOffloads: Bool
  ) throws -> Side {
    let (container, mac) = (netns.container, macs[number])
    let (port, wire) = try netns.host.configure { (netlink) throws(HostNetworkError) in
      var options = VethOptions(name: "port0", peerName: "eth0")
      options.peerMAC = mac
      options.mtu = tunnel.innerMTU
      let port = try netlink.createVethPair(options, peerIn: container.namespace)
      try netlink.silence(port)
      try netlink.change(port.index, .up)
      let wire = try netlink.raise("port1", withOffloads: hasOffloads)
      return (port, try netlink.existingLink(at: wire))
    }
    let (own, other) = (addresses[number], addresses[1 - number])
    let interface = try container.configure { (netlink) throws(HostNetworkError) in
      let index = try netlink.raise("eth0")
      if let subnet = IPv4Prefix(own, length: 24) { try netlink.addAddress(subnet, to: index) }
      try netlink.addPermanentNeighbour(other, at: macs[1 - number], on: index)
      return index
    }
    if !hasOffloads {
      try container.withoutReassembly(interface)
      try netns.host.withoutReassembly(wire.index)
    }
    return Side(
      container: container, host: netns.host, port: port, wire: wire, mac: mac, address: own,
      tunnel: tunnel)
  }

  /// Adds underlay addresses and ARP entries, for tunnels that use the kernel's IP stack.
  func addressWires() throws {
    for side in sides {
      try side.host.configure { (netlink) throws(HostNetworkError) in
        if let subnet = IPv4Prefix(side.tunnel.local, length: 24) {
          try netlink.addAddress(subnet, to: side.wire.index)
        }
        try netlink.addPermanentNeighbour(
          side.tunnel.remote, at: side.tunnel.remoteMAC, on: side.wire.index)
      }
    }
  }

  /// Returns the MAC address of the other side's container.
  func otherMAC(than side: Side) -> MACAddress {
    sides.first { $0.mac != side.mac }?.mac ?? side.mac
  }
}

extension LabNamespace {
  /// Disables GSO and GRO on an interface.
  func withoutReassembly(_ interface: InterfaceIndex) throws {
    let number = interface.rawValue
    let commands = [UInt32(CLINUX_ETHTOOL_SGSO), LabNamespace.setGenericReceiveOffload]
    let result = try visit {
      commands.map { claboratory_set_feature(number, $0, 0) }.first { $0 != 0 } ?? 0
    }
    guard result == 0 else {
      throw ScenarioError(.unavailable, "\(name): switching offloads off: errno \(-result)")
    }
  }

  /// ETHTOOL_SGRO.
  private static let setGenericReceiveOffload: UInt32 = 0x2c
}

extension NetlinkSocket {
  fileprivate mutating func existingLink(at index: InterfaceIndex) throws(HostNetworkError) -> Link
  {
    guard let link = try link(at: index) else {
      throw .interfaceMissing(name: "interface \(index)")
    }
    return link
  }
}
