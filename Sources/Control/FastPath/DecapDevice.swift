// SPDX-License-Identifier: Apache-2.0

import HostNetwork
import Inet

/// The kernel's VXLAN, which takes outer headers off and merges the segments behind them (GRO).
///
/// Its sockets are in a network namespace that nobody else knows, behind a veth pair. So the
/// engine's sockets have the same UDP ports, no firewall or route of the host sees the packets, and
/// nothing arrives there that was not judged. It all goes with the process.
struct DecapDevice: Sendable {
  private final class Room: Sendable {
    let namespace: NetworkNamespace

    init() throws(HostNetworkError) { namespace = try NetworkNamespace.make() }
  }

  /// The host's end of the pair.
  let entrance: InterfaceIndex

  private let room: Room
  private let programs: TrafficPrograms
  private var addresses: Set<IPv4Address> = []
  /// A device for each UDP port; they are in the host's namespace, where the containers' pairs are.
  private var devices: [UInt16: InterfaceIndex] = [:]

  private static let pairName: String = "weft-gate"
  private static let devicePrefix: String = "weft-vx"

  /// Throws if this kernel lacks something.
  init(_ programs: TrafficPrograms) throws(HostNetworkError) {
    Self.removeDevices()
    self.programs = programs
    room = try Room()
    var netlink = try NetlinkSocket()
    let end = try netlink.createVethPair(
      VethOptions(name: Self.pairName, peerName: Self.pairName), peerIn: room.namespace)
    entrance = end.index
    try netlink.silence(end)
    try netlink.change(entrance, .up)
    try room.namespace.run { () throws(HostNetworkError) in
      var netlink = try NetlinkSocket()
      let inner = try netlink.existingLink(named: Self.pairName)
      // It has no route to anybody, and never answers.
      for name in ["all", inner.name] {
        try KernelSetting("net/ipv4/conf/\(name)/rp_filter").set("0")
      }
      try netlink.silence(inner)
      try netlink.change(inner.index, .up)
    }
  }

  /// Decapsulates what comes to these addresses and UDP ports, beside earlier ones.
  mutating func receive(at wanted: Set<IPv4Address>, _ ports: Set<UInt16>) throws(HostNetworkError)
  {
    for address in wanted.subtracting(addresses) {
      try room.namespace.run { () throws(HostNetworkError) in
        var netlink = try NetlinkSocket()
        let inner = try netlink.existingLink(named: Self.pairName)
        try netlink.addAddress(IPv4Prefix(address, clamping: 32), to: inner.index)
      }
      addresses.insert(address)
    }
    for port in ports where devices[port] == nil {
      devices[port] = try makeDevice(port, in: NetworkNamespace.own())
    }
  }

  private func makeDevice(
    _ port: UInt16, in home: borrowing NetworkNamespace
  ) throws(HostNetworkError) -> InterfaceIndex {
    let (name, descriptor) = ("\(Self.devicePrefix)\(port)", home.rawDescriptor)
    try room.namespace.run { () throws(HostNetworkError) in
      var netlink = try NetlinkSocket()
      try netlink.createVXLANReceiver(named: name, port: port, home: descriptor)
    }
    var netlink = try NetlinkSocket()
    let device = try netlink.existingLink(named: name)
    try programs.attach(.decapsulated, to: device.index.rawValue, named: name)
    try netlink.silence(device)
    try netlink.change(device.index, .up)
    return device.index
  }

  /// Whether its interfaces are as they were left.
  var isIntact: Bool {
    guard var netlink = try? NetlinkSocket() else { return true }
    return ([entrance] + devices.values).allSatisfy { (try? netlink.link(at: $0))?.isUp == true }
      && devices.values.allSatisfy { TrafficPrograms.isAttached(to: $0.rawValue) }
  }

  /// Deletes the interfaces of any decap device now; the kernel does so only a while after its end.
  static func removeDevices() {
    guard var netlink = try? NetlinkSocket() else { return }
    for link in (try? netlink.links()) ?? []
    where link.name == pairName || link.kind == "vxlan" && link.name.hasPrefix(devicePrefix) {
      _ = try? netlink.deleteLink(link.index)
    }
  }
}
