// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import ControlPlane
import Flows
import Inet
import MeshAPI

// Follows a connection through the address translation of this host and of Docker.
extension ConnectionTracer {
  /// Where a port of this host leads.
  enum Forwarding {
    /// A published port, an export or an import. `source` replaces the client's address.
    case weft([(target: SocketAddress, source: IPv4Address?)])
    /// A port of `docker run -p`: the container's overlay address, and its secondary interface's.
    case docker(container: SocketAddress, at: UnderlayAddress)
    /// A private port, for a client that arrives on another interface than this one.
    case closed(interface: String)
  }

  /// Returns this host at the overlay address from which it sends to `other`.
  func hostEnd(facing other: ConnectionPath.End) -> ConnectionPath.End? {
    guard case .overlay(let source) = local.route(from: nil, to: other.address) else { return nil }
    return end(source.ipv4 ?? labels.embedded(in: source.mapped), at: source)
  }

  /// Returns the overlay address that stands for a client that is this host or routes through it.
  mutating func translatedSource(
    of client: ConnectionPath.End, to server: ConnectionPath.End, forwarder: ConnectionPath.End?
  ) -> IPv4Address? {
    guard !client.isThisHost else { return hostEnd(facing: server)?.party.address }
    let isOnOverlay: Bool = server.isContainer || labels.service(at: server.party.address) != nil
    guard forwarder == nil, !client.isKnown, isOnOverlay, server.subnet(containing: client) == nil,
      let source = local.source(routing: client.party.address, to: server.party.address),
      source != client.party.address, hostEnd(facing: server) != nil
    else { return nil }
    diagnosis.add(
      .note, "subnet",
      "\(client.title) needs a route to \(server.address) through this host, which masquerades it")
    return source
  }

  /// Reports a client that this host does not route into the overlay: a plain Docker container, or
  /// another machine if the host is no gateway.
  mutating func checkRouting(of client: ConnectionPath.End, to server: ConnectionPath.End) -> Bool {
    let address: IPv4Address = server.party.address
    guard !client.isKnown, !local.forwardsDockerBridges(to: address),
      hostEnd(facing: server) != nil,
      local.source(routing: client.party.address, to: address) != nil
    else { return true }
    if let bridge: String = local.dockerBridge(of: client.address) {
      diagnosis.add(
        .problem, "subnet",
        "this host drops connections from \(bridge) to the overlay; attach \(client.title) with "
          + "`weft attach`, or use a published port")
      return false
    }
    guard !client.isThisHost, !server.isThisHost, hostEnd(facing: client) == nil,
      let subnet: IPv4Prefix = local.unroutedSubnet(of: address)
    else { return true }
    diagnosis.add(
      .problem, "subnet",
      "this host is no gateway to \(subnet), and drops what \(client.title) routes there; use a "
        + "published port, or run `weft expose net:\(subnet)`")
    return false
  }

  /// Returns the client as this host sees it at the address of `host`, or nil if that is unknown.
  func apparentClient(
    _ client: ConnectionPath.End, at host: ConnectionPath.End
  ) -> ConnectionPath.End? {
    func external(_ address: UnderlayAddress) -> ConnectionPath.End {
      end(address.ipv4 ?? IPv4Address(bits: 0), at: address)
    }
    if client.isLocal {
      guard case .other(_, let source) = local.route(from: client.container, to: host.address)
      else { return client }
      return external(source)
    }
    guard !local.isExposed(at: host.party.address), !host.address.isLoopback,
      let peer: PeerName = labels.owner(of: client.party.address)?.peer
    else { return client }
    // The client's host masquerades what leaves the overlay.
    return connections.filter { $0.peer?.name == peer }.compactMap(\.underlayAddress)
      .first { $0.isIPv6 == host.address.isIPv6 }.map(external)
  }

  func forwarding(
    ofPort port: UInt16, at host: ConnectionPath.End, from client: ConnectionPath.End
  ) -> Forwarding? {
    if let found = local.privateForwarding(
      ofPort: port, at: host.address, transport: FlowReport.transport(transport),
      from: client.party.address, at: client.address)
    {
      return found.targets.map(Forwarding.weft) ?? .closed(interface: found.interface)
    }
    let address: IPv4Address = host.party.address
    // A port that exists only at an overlay address, as an import's does, is closed to the outside.
    let isClosed: Bool = !client.isKnown && labels.owner(of: address) != nil
    return local.forwarding(
      ofPort: port, at: isClosed || address.bits == 0 ? nil : address,
      transport: FlowReport.transport(transport), from: client.party.address
    ).map(Forwarding.weft)
      ?? local.dockerTarget(ofPort: port, at: host.address, transport: transport)
      .map { .docker(container: $0.container, at: $0.address) }
  }

  /// Continues behind a port of `host`, which sees `client` as `apparent`.
  mutating func follow(
    _ forwarding: Forwarding, ofPort port: UInt16, at host: ConnectionPath.End,
    from client: ConnectionPath.End, seenAs apparent: ConnectionPath.End?
  ) async throws(ControlPlaneError) {
    guard let apparent else {
      lacksClientAddress = true
      return diagnosis.add(
        .note, "policy",
        "port \(port) is forwarded, and \(client.title) arrives with an address of its host; run "
          + "this again with that address as the client")
    }
    switch forwarding {
    case .closed(let interface):
      diagnosis.add(
        .problem, "service",
        "port \(port) is private to \(interface), and \(client.title) arrives on another interface")
    case .docker(let container, let address):
      // The rules for secondary interfaces recognise local containers.
      try await followDocker(
        port: port, to: container, at: address, from: client.isLocal ? client : apparent)
    case .weft(let targets):
      let list: String? = targets.map { "\($0.target)" }.abridged
      diagnosis.add(
        list == nil ? .problem : .ok, "service",
        list.map { "this host forwards port \(port) to \($0)" }
          ?? "port \(port) of this host has no target; see `weft service ls`")
      if apparent.address != client.address {
        diagnosis.add(
          .note, "policy",
          "\(client.title) arrives at port \(port) as \(apparent.address), without its labels")
      }
      for (target, source) in targets.prefix(targetCountMax) {
        let source: UnderlayAddress =
          source.map { labels.address($0, isIPv6: apparent.address.isIPv6) } ?? apparent.address
        try await trace(
          from: "\(source)", to: "\(target.address)", port: target.port, forwarder: host)
      }
    }
  }

  private mutating func followDocker(
    port: UInt16, to container: SocketAddress, at address: UnderlayAddress,
    from client: ConnectionPath.End
  ) async throws(ControlPlaneError) {
    let server: ConnectionPath.End = end(container.address, at: address)
    diagnosis.add(
      .ok, "service", "Docker forwards port \(port) to port \(container.port) of \(server.title)")
    for pair in try await test(
      from: "\(client.address)", to: "\(container.address)", port: container.port)
    {
      record(
        effective(pair, from: client, to: server, isForwarded: true), from: client, to: server)
    }
    _ = ConnectionPath(client: client, server: server, labels: labels, local: local)
      .checkServer(port: container.port, transport: transport, wasAnswered: false, &diagnosis)
  }
}
