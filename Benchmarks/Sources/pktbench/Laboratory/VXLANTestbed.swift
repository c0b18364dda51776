// SPDX-License-Identifier: Apache-2.0

import Dataplane
import Forwarding
import HostNetwork
import XDP

/// Two hosts connected by VXLAN, using either Weft's data plane or the kernel's bridge and VXLAN.
final class VXLANTestbed: Sendable {
  let hosts: TwoHostTopology
  /// One data plane per host. Empty when testing the kernel.
  private let weft: [InProcessWeftHost]
  /// Whether the workers busy-poll, and so must run only while measured.
  private let isSpinning: Bool

  /// Uses Weft's data plane, with each host's worker on the corresponding element of `cores`.
  init(weft name: String, mtu: Int, cores: [Int], idle: IdleMode) throws {
    let hosts = try TwoHostTopology(name, mtu: mtu)
    self.hosts = hosts
    isSpinning = idle == .spin
    weft = try zip(hosts.sides, cores).map { side, core in
      try InProcessWeftHost(
        InProcessWeftHost.Options(
          netns: side.host, near: side.port, far: side.wire, tunnel: side.tunnel,
          nearStations: [side.mac], farStations: [hosts.otherMAC(than: side)], core: core,
          idle: idle))
    }
    if !isSpinning { try weft.forEach { try $0.start() } }
  }

  /// Uses the kernel's bridge and VXLAN device, with static FDB entries.
  init(kernel name: String, mtu: Int) throws {
    let hosts = try TwoHostTopology(name, mtu: mtu)
    self.hosts = hosts
    isSpinning = false
    weft = []
    for side in hosts.sides {
      let other = hosts.otherMAC(than: side)
      let tunnel = try side.host.configure { (netlink) throws(HostNetworkError) in
        for family in ["ip", "ip6", "arp"] {
          try Sysctl("net/bridge/bridge-nf-call-\(family)tables").set("0")
        }
        let bridge = try netlink.createBridge("bridge0", mtu: mtu)
        let tunnel = try netlink.createTunnel(side.tunnel, over: side.wire.index)
        for interface in [side.port.index, tunnel] {
          try netlink.setMaster(bridge, of: interface)
        }
        try netlink.addStation(side.mac, on: side.port.index)
        try netlink.addStation(other, on: tunnel)
        try netlink.addStation(other, on: tunnel, behind: side.tunnel.remote)
        for interface in [bridge, tunnel] { try netlink.change(interface, .up) }
        try Sysctl("net/ipv6/conf/bridge0/disable_ipv6").set("1")
        return tunnel
      }
      // Disable GRO after decapsulation too.
      try side.host.withoutReassembly(tunnel)
    }
  }

  /// Runs `body`, starting busy-polling workers for its duration.
  func awake<Value>(_ body: () throws -> Value) throws -> Value {
    guard isSpinning else { return try body() }
    defer { weft.forEach { $0.stop() } }
    try weft.forEach { try $0.start() }
    return try body()
  }

  /// Returns worker and socket drops, or nil when testing the kernel. Throws if the frame
  /// accounting does not balance.
  func losses() throws -> FrameLosses? {
    guard !weft.isEmpty else { return nil }
    var losses = FrameLosses()
    for (which, host) in zip(["first", "second"], weft) {
      let atHost = try FrameLosses(of: host)
      losses.byWorkers += atHost.byWorkers
      for (place, port) in atHost.ports { losses.ports["\(which) host's \(place)"] = port }
    }
    return losses
  }

  func close() {
    weft.forEach { $0.stop() }
  }
}

/// The drop counters of workers and their AF_XDP ports.
struct FrameLosses: Equatable, Sendable {
  /// The kernel's RX drops on one port.
  struct PortDrops: Equatable, Sendable {
    /// The RX ring was full.
    var ringFull: UInt64 = 0
    /// Times the kernel found no chunk on the fill ring.
    var withoutChunk: UInt64 = 0
    /// All drops other than a full RX ring, including those due to an empty fill ring.
    var otherwise: UInt64 = 0
  }

  /// Dropped by workers, whatever the reason.
  var byWorkers: UInt64 = 0
  var ports: [String: PortDrops] = [:]

  init() {}

  /// Reads one host's drop counters. Throws if its frame accounting does not balance.
  init(of host: InProcessWeftHost) throws {
    _ = try host.dropped()
    byWorkers = FrameAccounting(values: try host.counters()).dropped.reduce(0, +)
    let places = ["container", host.options.tunnel == nil ? "other container" : "wire"]
    for (place, status) in zip(places, try host.portStatuses()) {
      let drops = status.kernelDrops
      ports[place] = PortDrops(
        ringFull: drops.receiveRingFull, withoutChunk: drops.fillRingEmpty,
        otherwise: drops.receiveDropped + drops.missed)
    }
  }

  /// Returns the difference from an earlier snapshot.
  func since(_ earlier: FrameLosses) -> FrameLosses {
    var added = FrameLosses()
    added.byWorkers = byWorkers &- earlier.byWorkers
    for (name, port) in ports {
      let before = earlier.ports[name] ?? PortDrops()
      added.ports[name] = PortDrops(
        ringFull: port.ringFull &- before.ringFull,
        withoutChunk: port.withoutChunk &- before.withoutChunk,
        otherwise: port.otherwise &- before.otherwise)
    }
    return added
  }

  /// A summary that omits ports without drops.
  var text: String {
    let lines = ports.sorted { $0.key < $1.key }.compactMap { name, port -> String? in
      guard port != PortDrops() else { return nil }
      return "\(name): RX full \(port.ringFull), fill ring empty \(port.withoutChunk), "
        + "dropped \(port.otherwise)"
    }
    return (["dropped by workers \(byWorkers)"] + lines).joined(separator: "; ")
  }
}
