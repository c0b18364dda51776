// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet
internal import Synchronization

/// The station at which this host's containers ask for names: a macvlan on `weft0`, in a network
/// namespace of its own.
///
/// So the host needs no address on the overlay, its firewall never sees a query, and containers
/// reach none of its other ports. All hosts have one address there on one Ethernet, and each keeps
/// to its own containers: the kernel answers ARP only for those that it has a route to (reverse
/// path filter), and as the address is a local route and on no interface, it asks by probes that
/// name no sender (RFC 5227), which change nobody's cache.
package final class ResolverInterface {
  private static let name: String = "weft-names"
  /// A new namespace inherits these from the host.
  private static let settings: [(name: String, value: String)] = [
    ("forwarding", "0"), ("rp_filter", "1"), ("log_martians", "0"), ("arp_ignore", "0"),
    ("arp_announce", "2"),
  ]

  private let addresses: IPv4Prefix
  private let namespace: NetworkNamespace
  /// Talks to that namespace.
  private let netlink: SocketBox
  /// Nil until the interface is up.
  private var index: InterfaceIndex?
  /// The containers that it has routes to.
  private var clients: Set<IPv4Address> = []

  /// Makes the namespace, without an interface yet.
  init(addresses: IPv4Prefix) throws(HostNetworkError) {
    let namespace = try NetworkNamespace.make()
    netlink = try namespace.run { () throws(HostNetworkError) in
      for (name, value) in ResolverInterface.settings {
        for interface in ["all", "default"] {
          try Sysctl("net/ipv4/conf/\(interface)/\(name)").set(value)
        }
      }
      try Sysctl("net/ipv6/conf/default/disable_ipv6").set("1")
      return SocketBox(try NetlinkSocket())
    }
    self.namespace = namespace
    self.addresses = addresses
  }

  /// Goes on in the namespace of a predecessor, which has routes to `clients`; closes the
  /// descriptor.
  package init(
    addresses: IPv4Prefix, in descriptor: Int32, clients: Set<IPv4Address>
  ) throws(HostNetworkError) {
    defer { close(descriptor) }
    let namespace = try NetworkNamespace(path: "/proc/self/fd/\(descriptor)")
    netlink = try namespace.run { () throws(HostNetworkError) in SocketBox(try NetlinkSocket()) }
    index = try netlink.socket.withLock { (inside) throws(HostNetworkError) in
      try inside.link(named: Self.name).flatMap { $0.isUp ? $0.index : nil }
    }
    self.namespace = namespace
    self.addresses = addresses
    self.clients = clients
  }

  /// What a successor goes on with: a new descriptor of the namespace, and the clients.
  package func yield() -> (namespace: Int32?, clients: Set<IPv4Address>) {
    let descriptor: Int32 = dup(namespace.rawDescriptor)
    return (descriptor < 0 ? nil : descriptor, clients)
  }

  /// Runs `body` in its namespace and waits; sockets that are opened there stay there.
  package func run<Value: Sendable>(
    _ body: @escaping @Sendable () -> Value
  ) throws(HostNetworkError) -> Value {
    try namespace.run { () throws(HostNetworkError) in body() }
  }

  /// Does what is missing for it to be on `parent` and to serve these addresses and no others.
  ///
  /// False while a predecessor's interface has its hardware address, which the kernel removes a
  /// moment after that process has ended.
  @discardableResult
  package func serve(_ wanted: Set<IPv4Address>, on parent: Link) throws(HostNetworkError) -> Bool {
    try netlink.socket.withLock { (inside) throws(HostNetworkError) in
      try serve(wanted, on: parent, &inside)
    }
  }

  private func serve(
    _ wanted: Set<IPv4Address>, on parent: Link, _ inside: inout NetlinkSocket
  ) throws(HostNetworkError) -> Bool {
    guard let index = try bringUp(on: parent, &inside) else { return false }
    for client in clients.subtracting(wanted) {
      try inside.removeRoute(IPv4Prefix(client, clamping: 32), through: index)
      clients.remove(client)
    }
    for client in wanted.subtracting(clients) {
      try inside.addRoute(IPv4Prefix(client, clamping: 32), through: index)
      // Another container may have had the address a moment ago.
      try inside.removeNeighbour(UnderlayAddress(client), on: index)
      clients.insert(client)
    }
    return true
  }

  /// Deletes the interface at once, so that a successor can have its hardware address.
  package func remove() {
    netlink.socket.withLock { inside in
      if let link = try? inside.link(named: Self.name) { _ = try? inside.deleteLink(link.index) }
    }
    index = nil
  }

  private func bringUp(
    on parent: Link, _ inside: inout NetlinkSocket
  ) throws(HostNetworkError) -> InterfaceIndex? {
    var found: Link? = try inside.link(named: Self.name)
    if let found, found.index == index { return index }
    (index, clients) = (nil, [])
    if found == nil {
      var outside = try NetlinkSocket()
      // The same after each start, as containers remember it.
      let mac = MACAddress.station(derivedFrom: "\(Self.name) \(parent.mac?.description ?? "")")
      try outside.createMACVLAN(
        named: Self.name, mac: mac, on: parent.index, home: namespace.rawDescriptor)
      found = try inside.existingLink(named: Self.name)
    }
    guard let link = found else { return nil }
    do {
      try inside.change(link.index, .up)
    } catch .system(let error) where error.errno == EADDRINUSE {
      return nil
    }
    try inside.setLocalRoute(to: addresses, on: link.index, exists: true)
    index = link.index
    return index
  }

  /// Has the host itself take, or no longer take, what is routed to the address, as from Docker's
  /// bridges; the overlay is not to hear of it by ARP.
  static func setHostRoute(
    to address: IPv4Address, on link: Link, exists: Bool, _ netlink: inout NetlinkSocket
  ) throws(HostNetworkError) {
    // Any other value that is there already is as strict about this address.
    for (name, value) in [("arp_ignore", "3"), ("arp_announce", "1")] where exists {
      let own = Sysctl("net/ipv4/conf/\(link.name)/\(name)")
      if try own.value() == "0", try Sysctl("net/ipv4/conf/all/\(name)").value() == "0" {
        try own.set(value)
      }
    }
    try netlink.setLocalRoute(
      to: IPv4Prefix(address, clamping: 32), on: link.index, exists: exists)
  }
}

/// Carries a socket out of the thread that opened it.
private final class SocketBox: Sendable {
  let socket: Mutex<NetlinkSocket>

  init(_ socket: consuming NetlinkSocket) { self.socket = Mutex(socket) }
}

extension NetlinkSocket {
  /// Makes a macvlan that is down, in the namespace of the descriptor `home`.
  fileprivate mutating func createMACVLAN(
    named name: String, mac: MACAddress, on parent: InterfaceIndex, home: Int32
  ) throws(HostNetworkError) {
    var message = NetlinkMessage(
      type: RTM_NEWLINK, flags: NLM_F_CREATE | NLM_F_EXCL, header: ifinfomsg())
    message.append(IFLA_IFNAME, name: name)
    message.append(IFLA_ADDRESS, mac)
    message.append(IFLA_LINK, UInt32(bitPattern: parent.rawValue))
    message.append(IFLA_NET_NS_FD, UInt32(home))
    message.nest(IFLA_LINKINFO) { $0.append(IFLA_INFO_KIND, text: "macvlan") }
    try request(message, call: "RTM_NEWLINK", subject: name)
  }
}
