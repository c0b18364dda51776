// SPDX-License-Identifier: Apache-2.0

import HostNetwork
import Inet
import TOML
import Workloads

/// Checks whether an interface in the calling thread's network namespace is safe to take over.
struct InterfaceTakeoverCheck {
  let link: Link
  /// The interface's first IPv4 address.
  let address: IPv4Address?
  /// A description of how the host uses the interface, or nil if it is unused.
  let use: String?

  /// Link kinds that transmit through a parent interface, and those that use member ports.
  private static let stacked: Set<String> = ["vlan", "macvlan", "ipvlan", "macsec"]
  private static let gathering: Set<String> = ["bridge", "bond", "team"]

  /// Throws if the interface is missing, is not Ethernet, or carries a login session.
  init(of name: String, sessions: Set<LoginSession> = LoginSession.all()) throws {
    var netlink = try NetlinkSocket()
    let links: [Link] = try netlink.links()
    guard let link = links.first(where: { $0.isNamed(name) }), link.isEthernet else {
      let names: [String] = links.filter(\.isEthernet).map(\.name)
      throw ScenarioError(
        .usage,
        "\(SafeQuoting.text(name)) is not an Ethernet interface here; accepted: "
          + (names.isEmpty ? "one, and there is none" : listed(names, "or")))
    }
    var holders: [(address: LoginSession.Address, interface: InterfaceIndex)] =
      try netlink.addresses().map { (.four($0.prefix.address), $0.interface) }
    for line in LoginSession.text(of: "/proc/thread-self/net/if_inet6").split(separator: "\n") {
      let fields: [Substring] = line.split(separator: " ")
      guard fields.count > 1, let index = Int32(fields[1], radix: 16) else { continue }
      holders.append((.six(String(fields[0])), InterfaceIndex(rawValue: index)))
    }
    for session in sessions {
      let own: [InterfaceIndex] = holders.filter { $0.address == session.local }.map(\.interface)
      guard try Self.carriers(of: session, at: own, among: links, &netlink).contains(link.index)
      else { continue }
      throw ScenarioError(
        .usage,
        "\(link.name) carries the session from \(session.remote), which taking it over would cut"
          + " off; accepted: another interface, or this one from the console with nobody logged in")
    }
    self.link = link
    address = try netlink.addresses(of: link.index).first?.prefix.address
    let held: LoginSession.Address? = holders.first {
      $0.interface == link.index && !"\($0.address)".hasPrefix("fe80:")
    }?.address
    let upper: Link? = links.first { Self.lowers(of: $0, among: links).contains(link.index) }
    let isRouted: Bool =
      try netlink.routes().contains { $0.outInterface == link.index }
      || IPv6Route.all().contains { $0.interface == link.name && !$0.isOfEveryLink }
    use =
      held.map { "has the address \($0)" } ?? upper.map { "is a part of \($0.name)" }
      ?? (isRouted ? "has routes" : nil)
  }

  /// Returns the interfaces that a session may depend on, or none if it is in another namespace.
  private static func carriers(
    of session: LoginSession, at holders: [InterfaceIndex], among links: [Link],
    _ netlink: inout NetlinkSocket
  ) throws -> Set<InterfaceIndex> {
    guard !holders.isEmpty else { return [] }
    var open: [InterfaceIndex] = holders
    if case .four(let remote) = session.remote,
      let way = try netlink.lookUpRoute(to: remote)?.outInterface
    {
      open.append(way)
    }
    let routes: [IPv6Route] = IPv6Route.all()
    func indices(_ names: [String]) -> [InterfaceIndex] {
      links.filter { names.contains($0.name) }.map(\.index)
    }
    if case .six(let digits) = session.remote, let remote = UInt128(digits, radix: 16) {
      // A multipath route has one line per next hop.
      let matching: [IPv6Route] = routes.filter { $0.contains(remote) }
      let longest: Int? = matching.map(\.length).max()
      open += indices(matching.filter { $0.length == longest }.map(\.interface))
    }
    var found: Set<InterfaceIndex> = []
    while let index = open.popLast() {
      guard found.insert(index).inserted, let link = links.first(where: { $0.index == index })
      else { continue }
      open += lowers(of: link, among: links)
      let isPlain: Bool = link.kind.map(stacked.union(gathering).contains) ?? link.isEthernet
      // Assume that a tunnel or local relay uses a default route.
      guard !isPlain else { continue }
      open += try netlink.routes().filter(\.isDefault).compactMap(\.outInterface)
      open += indices(routes.filter { $0.length == 0 }.map(\.interface))
      if link.kind == "ppp" {
        let lines: [Substring] = LoginSession.text(of: "/proc/thread-self/net/pppoe").split(
          separator: "\n")
        open += indices(lines.compactMap { $0.split(separator: " ").last.map(String.init) })
      }
    }
    return found
  }

  private static func lowers(of upper: Link, among links: [Link]) -> [InterfaceIndex] {
    let members: [InterfaceIndex] = links.filter { $0.masterIndex == upper.index }.map(\.index)
    // Open vSwitch ports share one master device, which is not their bridge.
    if upper.kind == "openvswitch" {
      let switches: [InterfaceIndex?] = links.filter { $0.kind == upper.kind }.map(\.index)
      return links.filter { switches.contains($0.masterIndex) }.map(\.index)
    }
    guard stacked.contains(upper.kind ?? ""), upper.peerNamespace == nil,
      let parent = upper.peerIndex
    else { return members }
    return members + [parent]
  }
}

/// A line of `/proc/net/ipv6_route`.
private struct IPv6Route {
  let network: UInt128
  let length: Int
  let interface: String

  /// Whether this is a link-local or multicast route.
  var isOfEveryLink: Bool { network >> 118 == 0x3FA || network >> 120 == 0xFF }

  func contains(_ address: UInt128) -> Bool { (address ^ network) >> (128 - length) == 0 }

  /// Returns the routes in the calling thread's namespace, except reject routes, which use `lo`.
  static func all() -> [IPv6Route] {
    LoginSession.text(of: "/proc/thread-self/net/ipv6_route").split(separator: "\n").compactMap {
      line in
      let fields: [Substring] = line.split(separator: " ")
      guard fields.count == 10, fields[9] != "lo", let network = UInt128(fields[0], radix: 16),
        let length = Int(fields[1], radix: 16)
      else { return nil }
      return IPv6Route(network: network, length: length, interface: String(fields[9]))
    }
  }
}
