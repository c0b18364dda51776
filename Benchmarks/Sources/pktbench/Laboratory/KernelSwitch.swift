// SPDX-License-Identifier: Apache-2.0

import HostNetwork
import Inet
import Workloads

/// The kernel competitor: a Linux bridge with a veth and a VXLAN device.
///
/// It uses the fastest configuration: static FDB and ARP entries, and no tunnel learning or
/// checksums.
struct KernelSwitch: SwitchUnderTest {
  let bench: ForwardingTestbed

  /// Connects the testbed's two ports. If `cores` is given, enables RPS on those cores.
  init(bench: ForwardingTestbed, cores: [Int]?) throws {
    self.bench = bench
    let (near, far, way) = (bench.nearPort.index, bench.farPort.index, bench.flows.way)
    try bench.host.configure { (netlink) throws(HostNetworkError) in
      // Keep bridged packets out of netfilter if br_netfilter is loaded.
      for family in ["ip", "ip6", "arp"] {
        try Sysctl("net/bridge/bridge-nf-call-\(family)tables").set("0")
      }
      let bridge = try netlink.createBridge("bridge0", mtu: 1500)
      let other = way == .bridge ? far : try netlink.createTunnel(.ofBench, over: far)
      for interface in [near, other] { try netlink.setMaster(bridge, of: interface) }
      for destination in TrafficProfile.destinations {
        try netlink.addStation(destination, on: way == .decap ? near : other)
        guard way == .encap else { continue }
        try netlink.addStation(destination, on: other, behind: ForwardingTestbed.remoteAddress)
      }
      for interface in [bridge, other] { try netlink.change(interface, .up) }
      try Sysctl("net/ipv6/conf/bridge0/disable_ipv6").set("1")
    }
    guard let cores else { return }
    try bench.host.spreadReceiving(at: way == .decap ? "port1" : "port0", over: cores)
  }

  func sample(_ load: OfferedLoad) throws -> Sample { try bench.run(load, dropped: dropped) }

  func close() { bench.close() }

  /// Frames dropped on the way through bridge and tunnel.
  func dropped() throws -> UInt64 {
    let hasTunnel = bench.flows.way != .bridge
    return try bench.host.configure { (netlink) throws(HostNetworkError) in
      let atBridge = try netlink.transmitDropped("bridge0")
      return hasTunnel ? try atBridge + netlink.transmitDropped("vxlan0") : atBridge
    }
  }
}

extension NetlinkSocket {
  /// Creates the VXLAN device, and adds the underlay's address and static ARP entry.
  mutating func createTunnel(
    _ tunnel: Tunnel, over wire: InterfaceIndex
  ) throws(HostNetworkError) -> InterfaceIndex {
    if let subnet = IPv4Prefix(tunnel.local, length: 24) {
      try addAddress(subnet, to: wire)
    }
    try addPermanentNeighbour(tunnel.remote, at: tunnel.remoteMAC, on: wire)
    let device = try createVXLAN(
      VXLANDevice(
        name: "vxlan0", network: tunnel.network.bits, local: tunnel.local, port: Tunnel.port,
        underlay: wire, mtu: tunnel.innerMTU))
    try Sysctl("net/ipv6/conf/vxlan0/disable_ipv6").set("1")
    return device
  }
}
