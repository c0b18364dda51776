// SPDX-License-Identifier: Apache-2.0

import CPrograms
import HostNetwork
import Inet

/// The kernel's VXLAN, which takes outer headers off where a program of tc cannot.
///
/// Its sockets are in a network namespace that nobody else knows, behind a veth pair. So the
/// engine's sockets have the same UDP ports, no firewall or route of the host sees the packets, and
/// nothing arrives there that was not judged. It all goes with the process.
///
/// The devices behind `TunnelSockets` are in that namespace, too, and use the pair the other way.
/// So do GSO packets to hosts over IPv6, for the checksums of UDP (`bpf/outer_ipv6.h`).
struct DecapDevice: Sendable {
  private final class PrivateNamespace: Sendable {
    let namespace: NetworkNamespace

    init() throws(HostNetworkError) { namespace = try NetworkNamespace.make() }
  }

  /// The host's end of the pair.
  let entrance: InterfaceIndex

  private let room: PrivateNamespace
  /// The other end.
  private let exit: InterfaceIndex
  private let programs: TCPrograms
  private var addresses: Set<UnderlayAddress> = []
  /// A device for each UDP port; they are in the host's namespace, where the containers' pairs are.
  private var devices: [UInt16: InterfaceIndex] = [:]

  private static let pairName: String = "weft-gate"
  private static let devicePrefix: String = "weft-vx"

  /// Throws if this kernel lacks something.
  init(_ programs: TCPrograms) throws(HostNetworkError) {
    Self.removeDevices()
    self.programs = programs
    room = try PrivateNamespace()
    var netlink = try NetlinkSocket()
    var options = VethOptions(name: Self.pairName, peerName: Self.pairName)
    options.mtu = Int(UInt16.max)
    let end = try netlink.createVethPair(options, peerIn: room.namespace)
    entrance = end.index
    try programs.attach(.datagram, to: end.index.rawValue, named: Self.pairName)
    try netlink.silence(end)
    try netlink.change(entrance, .up)
    exit = try room.namespace.run { () throws(HostNetworkError) -> InterfaceIndex in
      var netlink = try NetlinkSocket()
      let inner = try netlink.existingLink(named: Self.pairName)
      // It has no route to anybody, and never answers.
      for name in ["all", inner.name] {
        try Sysctl("net/ipv4/conf/\(name)/rp_filter").set("0")
      }
      try netlink.silence(inner)
      try netlink.change(inner.index, .up)
      return inner.index
    }
  }

  /// Decapsulates what comes to these addresses and UDP ports, beside earlier ones.
  mutating func receive(
    at wanted: Set<UnderlayAddress>, _ ports: Set<UInt16>
  ) throws(HostNetworkError) {
    for address in wanted.subtracting(addresses) {
      try room.namespace.run { () throws(HostNetworkError) in
        var netlink = try NetlinkSocket()
        let inner = try netlink.existingLink(named: Self.pairName)
        if address.isIPv6 { try Sysctl("net/ipv6/conf/\(inner.name)/disable_ipv6").set("0") }
        try netlink.addUnderlayAddress(UnderlayPrefix(address, clamping: 128), to: inner.index)
        if address.isIPv6 { try netlink.routeAllIPv6(through: inner.index) }
      }
      addresses.insert(address)
    }
    for port in ports where devices[port] == nil {
      devices[port] = try makeDevice(port, in: NetworkNamespace.own())
    }
  }

  /// The device that puts outer headers for a UDP port before frames; nil unless it receives there.
  func encapDevice(to port: UInt16) -> InterfaceIndex? { devices[port] }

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
    // It would join packets of a container's own tunnel, too, which no program can count.
    try netlink.leaveSegmentsApart(at: device)
    try netlink.change(device.index, .up)
    return device.index
  }

  /// Makes a VXLAN device whose socket, once it is up, has a UDP port at all addresses of the host.
  func makeTunnel(at port: UInt16) throws(HostNetworkError) -> InterfaceIndex {
    let (name, programs) = ("weft-udp\(port)", programs)
    let tunnel = cprograms_tunnel(exit: UInt32(exit.rawValue), port: port.bigEndian, zero: 0)
    var netlink = try NetlinkSocket()
    // Above the pair, so that a successor, which cannot enter the namespace, can delete it.
    try netlink.createVXLANReceiver(
      named: name, port: port, home: room.namespace.rawDescriptor, above: entrance)
    return try room.namespace.run { () throws(HostNetworkError) -> InterfaceIndex in
      var netlink = try NetlinkSocket()
      let device = try netlink.existingLink(named: name)
      do throws(HostNetworkError) {
        try programs.attach(.tunnel, to: device.index.rawValue, named: name)
        try netlink.silence(device)
        try netlink.leaveSegmentsApart(at: device)
      } catch {
        _ = try? netlink.deleteLink(device.index)
        throw error
      }
      programs.tunnels[UInt32(device.index.rawValue)] = tunnel
      return device.index
    }
  }

  /// Has such a device bind its socket, or close it.
  func setTunnel(_ device: InterfaceIndex, isUp: Bool) throws(HostNetworkError) {
    try room.namespace.run { () throws(HostNetworkError) in
      var netlink = try NetlinkSocket()
      var changes = LinkChanges()
      changes.isUp = isUp
      try netlink.change(device, changes)
    }
  }

  /// Deletes one, if it is still there.
  func removeTunnel(_ device: InterfaceIndex) throws(HostNetworkError) {
    try room.namespace.run { () throws(HostNetworkError) in
      var netlink = try NetlinkSocket()
      _ = try netlink.deleteLink(device)
    }
    programs.tunnels[UInt32(device.rawValue)] = nil
  }

  /// Whether its interfaces are as they were left.
  var isIntact: Bool {
    guard var netlink = try? NetlinkSocket() else { return true }
    return ([entrance] + devices.values).allSatisfy {
      (try? netlink.link(at: $0))?.isUp == true && TCPrograms.isAttached(to: $0.rawValue)
    }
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
