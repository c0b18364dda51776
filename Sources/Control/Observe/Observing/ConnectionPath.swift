// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import Flows
import HostAPI
import Inet
import MeshAPI
import Policy

/// Checks the routes, hosts and sockets between one client and one server.
struct ConnectionPath {
  /// A client or server.
  struct End {
    /// The end's identity, with a container's overlay address or 0.0.0.0 for an external IPv6 one.
    let party: FlowReport.Endpoint
    /// The address in the connection's packets.
    let address: UnderlayAddress
    /// A local container's overlay interfaces; empty for any other end.
    let interfaces: [AttachmentReport]
    /// A container's overlay addresses with their prefix lengths; empty for any other end.
    let subnets: [IPv4Prefix]
    let isThisHost: Bool
    let title: String

    var isLocal: Bool { isThisHost || !interfaces.isEmpty }
    /// Whether the end is local, or a container, pod or host that the cluster knows.
    var isKnown: Bool { isLocal || party.kind != .other }
    var isContainer: Bool { !subnets.isEmpty }
    /// Identifies a local end's IP stack to `LocalNetwork`.
    var container: IPv4Address? { isThisHost ? nil : party.address }

    init(
      _ id: IPv4Address, at address: UnderlayAddress, _ labels: FlowDisplayNames,
      _ local: LocalNetwork
    ) {
      (party, self.address) = (labels.party(at: id), address)
      interfaces = local.interfaces(ofContainerAt: id)
      subnets = interfaces.isEmpty ? labels.subnets(at: id) : interfaces.flatMap(\.addresses)
      isThisHost = interfaces.isEmpty && local.route(from: nil, to: address) == .local
      title = labels.distinctName(of: party) ?? interfaces.first?.title ?? "\(address)"
    }

    func subnet(containing other: End) -> IPv4Prefix? {
      subnets.first { $0.contains(other.party.address) }
    }
  }

  let client: End
  let server: End
  let labels: FlowDisplayNames
  let local: LocalNetwork

  // MARK: Routes

  /// `service` is the address that the client sends to, if the server is a replica.
  func checkRoutes(through service: End?, _ diagnosis: inout ConnectivityDiagnosis) {
    for end in [client, server] {
      for one in end.interfaces where one.state == .down {
        diagnosis.add(.problem, "subnet", "the interface of \(end.title) is down: \(one.detail)")
      }
    }
    // The findings about a service name its replicas.
    for end in service == nil ? [client, server] : [client] {
      guard let outage = labels.outage(at: end.party.address) else { continue }
      diagnosis.add(.problem, "port", "\(end.title) \(outage.explanation)")
    }
    let title: String = service == nil ? server.title : "the service"
    let request: Finding? = route(from: client, to: service ?? server, called: title)
    // A secondary interface answers the client's address on the same network.
    let isSecondary: Bool = server.isContainer && !isOnOverlay(server)
    let reply: Finding? = isSecondary ? nil : route(from: server, to: client, called: client.title)
    // A remote container's routes are unknown, so a local end that has a route is believed.
    let isRouted: Bool =
      service == nil
      && (client.isLocal && request?.level == .note || server.isLocal && reply?.level == .note)
    let findings: [Finding] = [(client, request), (server, reply)].compactMap { end, finding in
      isRouted && !end.isLocal ? nil : finding
    }
    guard let worst = findings.first(where: { $0.level == .problem }) ?? findings.first else {
      return
    }
    diagnosis.add(worst.level, "subnet", worst.sentence)
  }

  /// Whether a local container sends the request through a secondary interface.
  var bypassesOverlay: Bool {
    guard client.isContainer, client.isLocal, !isOnOverlay(server),
      case .other = local.route(from: client.container, to: server.address)
    else { return false }
    return true
  }

  /// Whether isolation drops the connection on a secondary interface.
  var isIsolatedOutsideOverlay: Bool {
    guard client.isContainer, client.isLocal, server.isContainer, !isOnOverlay(server),
      case .other(_, let source) = local.route(from: client.container, to: server.address)
    else { return false }
    return local.isolates(
      client.party.address, at: source, from: server.party.address, at: server.address)
  }

  private typealias Finding = (level: ConnectivityDiagnosis.Finding.Level, sentence: String)

  private func route(from own: End, to other: End, called title: String) -> Finding? {
    let route: LocalNetwork.Route =
      own.isLocal ? local.route(from: own.container, to: other.address) : .unknown
    guard !other.address.isMulticast else { return groupRoute(route, from: own, to: other.address) }
    guard !own.isThisHost else { return hostRoute(route, to: other, called: title) }
    guard own.isContainer, route != .local else { return nil }
    if case .other(let interface, _) = route, !isOnOverlay(other) {
      guard !isIsolatedOutsideOverlay else {
        let fact: String = "\(own.title) is isolated from the subnet of \(title), also on"
        let network: String? = local.sharedNetwork(
          of: other.party.address, at: other.address, with: own.party.address)
        return (
          .problem,
          network.map { "\(fact) the bridge \($0); \(NetworkLabels.advice(toOpen: $0))" }
            ?? "\(fact) \(interface); connect both to one Weft network"
        )
      }
      return (.note, "\(own.title) sends to \(title) through \(interface), outside the overlay")
    }
    let isSecondary: Bool = other.party.kind != .other && !isOnOverlay(other)
    guard !isSecondary, let shared: IPv4Prefix = own.subnet(containing: other) else {
      return offLinkRoute(route, from: own, to: other, called: title)
    }
    switch route {
    case .missing, .other:
      return (
        .problem, "\(own.title) has no route to \(other.address) on the overlay; see `ip route`"
      )
    default: return (.ok, "\(title) is in the subnet of \(own.title), \(shared.subnet)")
    }
  }

  private func groupRoute(
    _ route: LocalNetwork.Route, from own: End, to group: UnderlayAddress
  ) -> Finding? {
    let interface: String = own.interfaces.first?.interface ?? "weft0"
    let command: String =
      group.isIPv6
      ? "ip -6 route add multicast \(group) dev \(interface) table local"
      : "ip route add \(group) dev \(interface)"
    let advice: String = "unless the program chooses \(interface) itself, run `\(command)` there"
    return switch route {
    case .unknown, .local: nil
    case .overlay: (.ok, "\(own.title) sends to \(group) through \(interface)")
    case .missing: (.problem, "\(own.title) has no route to \(group); \(advice)")
    case .other(let name, _):
      (.problem, "\(own.title) sends to \(group) through \(name), outside the overlay; \(advice)")
    }
  }

  private func offLinkRoute(
    _ route: LocalNetwork.Route, from own: End, to other: End, called title: String
  ) -> Finding {
    let subject: String =
      title == "\(other.address)" ? title : "\(title) has \(other.address), which"
    let fact: String =
      "\(subject) is outside the subnet of \(own.title),"
      + " \(own.subnets.map(\.subnet.description).joined(separator: " and "))"
    let gateway: IPv4Address? = own.interfaces.compactMap(\.gateway).first
    let isSeparated: Bool =
      isOnOverlay(other) && !other.isThisHost
      && local.separates(own.party.address, other.party.address)
      && (own.interfaces.contains { $0.isolated == true }
        || gateway.map { labels.party(at: $0).kind == .host } == true)
    switch route {
    case .overlay where !isSeparated, .unknown where !other.isContainer:
      let router: String = gateway.map { "the gateway \($0)" } ?? "a gateway"
      return (.note, "\(fact); it is reachable only if \(router) forwards the traffic")
    case .other(let interface, _) where other.isThisHost:
      return (.note, "\(fact); \(own.title) reaches its host through \(interface)")
    default:
      return (
        .problem,
        isOnOverlay(other)
          ? "\(fact); attach both to one subnet with `weft attach`"
          : "\(fact); add a route through a host that has run `weft expose`"
      )
    }
  }

  private func hostRoute(
    _ route: LocalNetwork.Route, to other: End, called title: String
  ) -> Finding? {
    switch route {
    case .unknown, .local: return nil
    case .overlay: return (.ok, "this host reaches \(title) through weft0")
    // A container that sends through a secondary interface gets its replies there.
    case _ where server.isThisHost && client.isLocal: return nil
    case _ where isOnOverlay(other):
      // `weft expose` cannot override a more specific route.
      if let overlap = overlaps(of: other).first(where: {
        $0.route.contains(other.party.address) && $0.route.length >= $0.subnet.length
      }), !other.address.isIPv6 {
        return (.problem, overlap.sentence(effect: "this host sends to \(title) by that route"))
      }
      let subnet: String = other.subnets.first.map { " net:\($0.subnet)" } ?? ""
      return (
        .problem, "this host has no address in the subnet of \(title); run `weft expose\(subnet)`"
      )
    case .missing: return (.problem, "this host has no route to \(title)")
    case .other: return nil
    }
  }

  /// Whether the end is a container, host or service, and is addressed on the overlay.
  private func isOnOverlay(_ end: End) -> Bool {
    end.address == labels.address(end.party.address, isIPv6: end.address.isIPv6)
      && (end.party.kind != .other || labels.service(at: end.party.address) != nil)
  }

  // MARK: Hosts and sockets

  func checkHosts(
    _ connections: [ConnectionReport], verdict: PolicyVerdict,
    _ diagnosis: inout ConnectivityDiagnosis
  ) {
    guard client.isLocal || server.isLocal else { return diagnosis.recordOtherHosts() }
    for (end, rule) in [(client, verdict.egress.rule), (server, verdict.ingress.rule)]
    where !end.isLocal {
      guard let peer = labels.owner(of: end.party.address)?.peer else { continue }
      let own: [ConnectionReport] = connections.filter { $0.peer?.name == peer }
      let known: PeerReference? = local.hosts.first { $0.name == peer && !$0.nickname.isEmpty }
      diagnosis.record(
        host: labels.nicknames[peer] ?? known?.nickname ?? "the host of \(end.title), \(peer)",
        reachedBy: own, needsDaemon: rule != nil)
      if let small: HostCheckResult = own.first?.mtuFinding(overlayMTU: local.overlayMTU) {
        diagnosis.add(.note, "mtu", small.sentence)
      }
    }
  }

  /// Checks that the server exists and listens. Returns true if it is known to listen.
  ///
  /// `wasAnswered` reduces a problem to a note: a sandbox or NAT may hide the socket, and a
  /// container may have added the address itself.
  func checkServer(
    port: UInt16, transport: UInt8, wasAnswered: Bool, _ diagnosis: inout ConnectivityDiagnosis
  ) -> Bool {
    if !server.isKnown, isServerOnLink, labels.importName(at: server.party.address) == nil {
      diagnosis.add(
        local.knowsAllContainers && !wasAnswered ? .problem : .note, "name",
        "no known container, host or service has \(server.address); see `weft ps` on its host")
    }
    guard server.isLocal,
      let bound = local.listenAddresses(of: server.container, port: port, transport: transport)
    else { return false }
    let isListening: Bool = bound.contains {
      $0 == server.address || $0.isAny && ($0.isIPv6 || !server.address.isIPv6)
    }
    let place: String = "port \(port)/\(FlowReport.transport(transport))"
    guard !isListening else {
      diagnosis.add(.ok, "port", "\(server.title) listens on \(place)")
      return true
    }
    diagnosis.add(
      wasAnswered ? .note : .problem, "port",
      bound.first.map {
        "\(server.title) listens on \(place) at \($0), not at \(server.address); make the server "
          + "listen on \(server.address.isIPv6 ? "::" : "0.0.0.0")"
      }
        ?? "nothing listens on \(place) of \(server.title)"
        + (server.isThisHost ? ", and Weft does not forward that port" : "")
        + "; start the server, or use its port")
    return false
  }

  /// Whether the server's address is in an overlay subnet of the client, or else of this host.
  var isServerOnLink: Bool {
    guard !client.isContainer else {
      return client.subnet(containing: server) != nil
        && client.interfaces.allSatisfy { $0.vlan == nil }
    }
    return local.source(routing: client.party.address, to: server.party.address) != nil
  }
}

extension FlowDisplayNames {
  /// Returns an end's name, with the address and host if another container has the same name.
  func distinctName(of party: FlowReport.Endpoint) -> String? {
    if party.limited == true, party.name == nil, let host: String = party.host {
      return "\(party.title) on \(host)"
    }
    guard let name: String = party.name, party.kind == .container else { return party.name }
    let own: [IPv4Address] = subnets(at: party.address).map(\.address) + [party.address]
    guard !addresses(called: name).allSatisfy(own.contains) else { return name }
    return "\(name) (\(party.address)\(party.host.map { " on \($0)" } ?? ""))"
  }
}
