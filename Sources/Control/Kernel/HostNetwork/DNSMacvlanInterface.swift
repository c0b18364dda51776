// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet
internal import Synchronization

/// The interface that receives local containers' DNS queries: a macvlan on `weft0` in a private
/// network namespace.
///
/// The host therefore needs no overlay address, its firewall sees no queries, and its other ports
/// stay unreachable. All hosts use the same IP address on one segment without conflict: reverse
/// path filtering limits ARP replies to local containers, and as the address is only a local route,
/// ARP requests are probes without a sender address (RFC 5227), which update no caches.
package final class DNSMacvlanInterface {
  private static let name: String = "weft-names"
  /// Set explicitly, because a new namespace inherits the host's values.
  private static let settings: [(name: String, value: String)] = [
    ("forwarding", "0"), ("rp_filter", "1"), ("log_martians", "0"), ("arp_ignore", "0"),
    ("arp_announce", "2"),
  ]

  /// The prefix that is routed as local in the resolver's namespace.
  private let addresses: IPv4Prefix
  private let namespace: NetworkNamespace
  /// A netlink socket in the resolver's namespace.
  private let netlink: SocketBox
  /// The macvlan's ifindex in the resolver's namespace; nil until it is up.
  private var index: InterfaceIndex?
  /// The containers that currently have a route in the namespace.
  private var clients: Set<IPv4Address> = []

  /// Creates the namespace. The interface is created later by `serve`.
  init(addresses: IPv4Prefix) throws(HostNetworkError) {
    let namespace = try NetworkNamespace.make()
    netlink = try namespace.run { () throws(HostNetworkError) in
      for (name, value) in DNSMacvlanInterface.settings {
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

  /// Adopts the old daemon's namespace, which has routes to `clients`. Closes `descriptor`.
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

  /// Returns a duplicate namespace descriptor and the clients, for handover to a new daemon.
  package func yield() -> (namespace: Int32?, clients: Set<IPv4Address>) {
    let descriptor: Int32 = dup(namespace.rawDescriptor)
    return (descriptor < 0 ? nil : descriptor, clients)
  }

  /// Runs `body` in the resolver's namespace and waits. Sockets that it opens stay in that
  /// namespace.
  package func run<Value: Sendable>(
    _ body: @escaping @Sendable () -> Value
  ) throws(HostNetworkError) -> Value {
    try namespace.run { () throws(HostNetworkError) in body() }
  }

  /// Creates the macvlan on `parent` if needed and syncs the client routes with `wanted`.
  ///
  /// Returns false while an old daemon's interface still has the MAC address. The kernel removes it
  /// shortly after that process exits.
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

  /// Deletes the interface immediately, freeing its MAC address for the next daemon.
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
      // Keep the MAC address stable across restarts, because containers cache it.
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

  /// Adds or removes the host's local route for the resolver address, used from Docker's bridges.
  /// The host must not use that address in ARP on the overlay.
  static func setHostRoute(
    to address: IPv4Address, on link: Link, exists: Bool, _ netlink: inout NetlinkSocket
  ) throws(HostNetworkError) {
    // Any existing non-zero value is already strict enough.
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

/// Passes a noncopyable socket out of the thread that opened it.
private final class SocketBox: Sendable {
  let socket: Mutex<NetlinkSocket>

  init(_ socket: consuming NetlinkSocket) { self.socket = Mutex(socket) }
}

extension NetlinkSocket {
  /// Creates a macvlan, left down, in the namespace with descriptor `home`.
  fileprivate mutating func createMACVLAN(
    named name: String, mac: MACAddress, on parent: InterfaceIndex, home: Int32
  ) throws(HostNetworkError) {
    var message = NetlinkRequestBuilder(newLink: name)
    message.append(IFLA_ADDRESS, mac)
    message.append(IFLA_LINK, UInt32(bitPattern: parent.rawValue))
    message.append(IFLA_NET_NS_FD, UInt32(home))
    message.nest(IFLA_LINKINFO) { $0.append(IFLA_INFO_KIND, text: "macvlan") }
    try request(message, call: "RTM_NEWLINK", subject: name)
  }
}
