// SPDX-License-Identifier: Apache-2.0

package import Inet

/// Read-only queries of the IP stack of this host or of a container.
package struct NetworkStack: Sendable {
  package static let host = NetworkStack(container: nil)

  /// The interface of the container to query; nil for the host.
  private let container: ContainerInterface?

  /// Returns nil if the port has no kernel interface in a container.
  package static func behind(_ interface: ContainerInterface) -> NetworkStack? {
    interface.record.isVeth && !interface.record.isAwaited
      ? NetworkStack(container: interface) : nil
  }

  /// Returns the route that a socket would use, or nil if there is none.
  package func route(to address: UnderlayAddress) throws(HostNetworkError) -> SocketRoute? {
    try run { () throws(HostNetworkError) in
      var netlink = try NetlinkSocket()
      return try netlink.socketRoute(to: address)
    }
  }

  /// Returns the IPv4 unicast routes that have a single output interface.
  package func routes() throws(HostNetworkError) -> [(destination: IPv4Prefix, interface: String)] {
    try run { () throws(HostNetworkError) in
      var netlink = try NetlinkSocket()
      let names = Dictionary(try netlink.links().map { ($0.index, $0.name) }) { $1 }
      return try netlink.routes().filter { $0.kind == .unicast }.compactMap { route in
        route.outInterface.flatMap { names[$0] }.map { (route.destination, $0) }
      }
    }
  }

  /// Returns the addresses at which sockets listen on a TCP or UDP port.
  package func listenAddresses(
    port: UInt16, transport: UInt8
  ) throws(HostNetworkError) -> [UnderlayAddress] {
    try run { () throws(HostNetworkError) in
      try ContainerSockets.readListeners(transports: [transport], port: port)
        .listenAddresses(port: port, transport: transport)
    }
  }

  /// Returns nil for the host's stack.
  package func listenerQuery(port: UInt16, transport: UInt8) -> ListenerQuery? {
    container.map { ListenerQuery(container: $0, port: port, transport: transport) }
  }

  private func run<Value: Sendable>(
    _ body: @escaping @Sendable () throws(HostNetworkError) -> Value
  ) throws(HostNetworkError) -> Value {
    guard let container else { return try body() }
    return try container.ownNamespace().run(body)
  }
}
