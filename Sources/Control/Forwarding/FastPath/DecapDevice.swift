// SPDX-License-Identifier: Apache-2.0

import CPrograms
import HostNetwork
import Inet

/// Kernel VXLAN devices that decapsulate packets where a tc program cannot.
///
/// Their sockets live in a private network namespace behind a veth pair. They can therefore use the
/// same UDP ports as the engine, bypass the host's firewall and routing, and receive only validated
/// packets. The namespace is destroyed with the process.
///
/// The `VXLANOffloadSockets` devices share the namespace and use the pair in the opposite
/// direction. So do outgoing IPv6 GSO packets, to get their UDP checksums (`bpf/outer_ipv6.h`).
struct DecapDevice: Sendable {
  private final class PrivateNamespace: Sendable {
    let namespace: NetworkNamespace

    init() throws(HostNetworkError) { namespace = try NetworkNamespace.make() }
  }

  /// The host-side veth.
  let hostEnd: InterfaceIndex

  private let privateNamespace: PrivateNamespace
  /// The veth in the private namespace.
  private let exit: InterfaceIndex
  private let programs: TCPrograms
  private var localAddresses: Set<UnderlayAddress> = []
  /// The VXLAN device of each UDP port, in the host namespace like the containers' veths.
  private var devices: [UInt16: InterfaceIndex] = [:]

  private static let pairName: String = "weft-gate"
  private static let devicePrefix: String = "weft-vx"

  /// Throws if the kernel lacks a required feature.
  init(_ programs: TCPrograms) throws(HostNetworkError) {
    Self.removeDevices()
    self.programs = programs
    privateNamespace = try PrivateNamespace()
    var netlink = try NetlinkSocket()
    var options = VethOptions(name: Self.pairName, peerName: Self.pairName)
    options.mtu = Int(UInt16.max)
    let end = try netlink.createVethPair(options, peerIn: privateNamespace.namespace)
    hostEnd = end.index
    try programs.attach(.datagram, to: end.index.rawValue, named: Self.pairName)
    try netlink.silence(end)
    try netlink.change(hostEnd, .up)
    exit = try privateNamespace.namespace.run { () throws(HostNetworkError) -> InterfaceIndex in
      var netlink = try NetlinkSocket()
      let inner = try netlink.existingLink(named: Self.pairName)
      // The namespace has no return routes, so reverse path filtering would drop everything.
      for name in ["all", inner.name] {
        try Sysctl("net/ipv4/conf/\(name)/rp_filter").set("0")
      }
      try netlink.silence(inner)
      try netlink.change(inner.index, .up)
      return inner.index
    }
  }

  /// Adds local addresses and UDP ports to decapsulate on.
  mutating func receive(
    at wanted: Set<UnderlayAddress>, _ ports: Set<UInt16>
  ) throws(HostNetworkError) {
    for address in wanted.subtracting(localAddresses) {
      try privateNamespace.namespace.run { () throws(HostNetworkError) in
        var netlink = try NetlinkSocket()
        let inner = try netlink.existingLink(named: Self.pairName)
        if address.isIPv6 { try Sysctl("net/ipv6/conf/\(inner.name)/disable_ipv6").set("0") }
        try netlink.addUnderlayAddress(UnderlayPrefix(address, clamping: 128), to: inner.index)
        if address.isIPv6 { try netlink.routeAllIPv6(through: inner.index) }
      }
      localAddresses.insert(address)
    }
    for port in ports where devices[port] == nil {
      devices[port] = try makeDevice(port, in: NetworkNamespace.own())
    }
  }

  /// Returns the VXLAN device that encapsulates to a UDP port, if `receive` has created one.
  func encapDevice(to port: UInt16) -> InterfaceIndex? { devices[port] }

  private func makeDevice(
    _ port: UInt16, in home: borrowing NetworkNamespace
  ) throws(HostNetworkError) -> InterfaceIndex {
    let (name, descriptor) = ("\(Self.devicePrefix)\(port)", home.rawDescriptor)
    try privateNamespace.namespace.run { () throws(HostNetworkError) in
      var netlink = try NetlinkSocket()
      try netlink.createVXLANReceiver(named: name, port: port, home: descriptor)
    }
    var netlink = try NetlinkSocket()
    let device = try netlink.existingLink(named: name)
    if device.supportsBigTCP {
      programs.bigTCP[0] = cprograms_big_tcp(punt_time: 0, port: 0, is_tunnelled: 1)
    }
    try programs.attach(.decapsulated, to: device.index.rawValue, named: name)
    try netlink.silence(device)
    // GRO would also coalesce a container's own tunnel packets, which the programs cannot count.
    try netlink.disableGROCoalescing(at: device)
    try netlink.change(device.index, .up)
    return device.index
  }

  /// Creates a VXLAN device that, once up, binds a UDP port on all host addresses.
  func makeTunnel(at port: UInt16) throws(HostNetworkError) -> InterfaceIndex {
    let (name, programs) = ("weft-udp\(port)", programs)
    let tunnel = cprograms_tunnel(exit: UInt32(exit.rawValue), port: port.bigEndian, zero: 0)
    var netlink = try NetlinkSocket()
    // Stack it on the veth, so that a new daemon can delete it without entering the namespace.
    try netlink.createVXLANReceiver(
      named: name, port: port, home: privateNamespace.namespace.rawDescriptor, above: hostEnd)
    return try privateNamespace.namespace.run { () throws(HostNetworkError) -> InterfaceIndex in
      var netlink = try NetlinkSocket()
      let device = try netlink.existingLink(named: name)
      do throws(HostNetworkError) {
        try programs.attach(.tunnel, to: device.index.rawValue, named: name)
        try netlink.silence(device)
        try netlink.disableGROCoalescing(at: device)
      } catch {
        _ = try? netlink.deleteLink(device.index)
        throw error
      }
      programs.tunnels[UInt32(device.index.rawValue)] = tunnel
      return device.index
    }
  }

  /// Sets a tunnel device up or down, which binds or closes its socket.
  func setTunnel(_ device: InterfaceIndex, isUp: Bool) throws(HostNetworkError) {
    try privateNamespace.namespace.run { () throws(HostNetworkError) in
      var netlink = try NetlinkSocket()
      try netlink.change(device, LinkChanges(isUp: isUp))
    }
  }

  func removeTunnel(_ device: InterfaceIndex) throws(HostNetworkError) {
    try privateNamespace.namespace.run { () throws(HostNetworkError) in
      var netlink = try NetlinkSocket()
      _ = try netlink.deleteLink(device)
    }
    programs.tunnels[UInt32(device.rawValue)] = nil
  }

  /// Whether all devices are still up and have their tc programs.
  var isIntact: Bool {
    guard var netlink = try? NetlinkSocket() else { return true }
    return ([hostEnd] + devices.values).allSatisfy {
      (try? netlink.link(at: $0))?.isUp == true && TCPrograms.isAttached(to: $0.rawValue)
    }
  }

  /// Deletes all decap interfaces now. The kernel would do so only some time after the process
  /// exits.
  static func removeDevices() {
    guard var netlink = try? NetlinkSocket() else { return }
    for link in (try? netlink.links()) ?? []
    where link.name == pairName || link.kind == "vxlan" && link.name.hasPrefix(devicePrefix) {
      _ = try? netlink.deleteLink(link.index)
    }
  }
}
