// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import HostNetwork
internal import Inet
internal import Logging

/// Resolves and caches the underlay path to each requested host, using the kernel's routes.
struct NextHopCache {
  private let dependencies: Dependencies
  private var requestedHosts: [NextHopClient: Set<UnderlayAddress>] = [:]
  /// The next hop of each destination, whose neighbour entry the kernel keeps resolved.
  private var neighbours: [UnderlayAddress: UnderlayAddress] = [:]
  /// The current path to each requested host.
  private(set) var known: [UnderlayAddress: UnderlayPath] = [:]
  /// The interfaces that lead to each host whose datagrams the underlay port does not receive.
  private(set) var uplinks: [UnderlayAddress: [Link]] = [:]
  /// The host's IPsec policies. Changes affect only paths resolved afterwards.
  var ipsec = IPsecPathSelector()

  init(_ dependencies: Dependencies) { self.dependencies = dependencies }

  /// Whether some host cannot be reached at present.
  var isIncomplete: Bool { known.values.contains { !$0.isOpen } }

  /// Replaces a client's set of hosts and resolves the new ones. Returns whether any host was
  /// dropped.
  ///
  /// `link` is the interface for direct transmission. If it is nil, `refusal` says why.
  mutating func want(
    _ addresses: Set<UnderlayAddress>, for destination: NextHopClient, over link: Link?,
    refusal: String
  ) -> Bool {
    requestedHosts[destination] = addresses
    let all = requestedHosts.values.reduce(into: Set<UnderlayAddress>()) { $0.formUnion($1) }
    let before = known.count
    known = known.filter { all.contains($0.key) }
    neighbours = neighbours.filter { all.contains($0.key) }
    uplinks = uplinks.filter { all.contains($0.key) }
    let hasLeft = known.count < before
    for address in all where known[address] == nil {
      find(address, over: link, refusal: refusal)
    }
    return hasLeft
  }

  /// Resolves all hosts again. Returns whether any path changed.
  mutating func refresh(over link: Link?, refusal: String) -> Bool {
    let before = known
    for address in before.keys { find(address, over: link, refusal: refusal) }
    return known != before
  }

  /// Releases the neighbour entries that are no longer needed, including those of an old daemon.
  func forgetOthers(on link: Link?) {
    do {
      try dependencies.host.forgetNeighbours(except: Set(neighbours.values), on: link?.index)
    } catch {
      dependencies.logger.warning("neighbours", metadata: ["problem": "\(error)"])
    }
  }

  private mutating func find(_ address: UnderlayAddress, over link: Link?, refusal: String) {
    let (way, neighbour) = way(to: address, over: link, refusal: refusal)
    (known[address], neighbours[address], uplinks[address]) = (way, neighbour, nil)
    if case .direct(let hop) = way, ipsec.addresses.contains(hop.sourceAddress) { return }
    let links: [Link] = (try? dependencies.host.uplinks(to: address)) ?? []
    uplinks[address] = links
    // The underlay port would use only one next hop. An address of that interface may be valid only
    // there, as with two providers.
    guard links.count > 1, let route = try? dependencies.host.socketRoute(to: address),
      !ipsec.addresses.contains(route.sourceAddress)
    else { return }
    let mtu: Int = links.map(\.mtu).reduce(way.mtu ?? route.mtu, min)
    let names: String = links.map(\.name).joined(separator: " and ")
    known[address] = .kernel(
      SocketRoute(
        interface: (links.first { $0.index == link?.index } ?? links[0]).name,
        sourceAddress: route.sourceAddress, mtu: mtu),
      because: "the route leaves by \(names)")
  }

  /// Selects the direct path if the route uses `link` and the next hop is resolved, or kernel
  /// sockets if it uses another interface or IPsec applies.
  private func way(
    to address: UnderlayAddress, over link: Link?, refusal: String
  ) -> (way: UnderlayPath, neighbour: UnderlayAddress?) {
    var neighbour: UnderlayAddress?
    var reason = refusal
    if let blocker = ipsec.blocker(to: address) {
      reason = blocker
    } else if let link {
      let state = nextHop(of: address, over: link)
      neighbour = state.neighbour
      switch state {
      case .resolved(let hop): return (.direct(hop), neighbour)
      case .unresolved(let why):
        reason = why.description
        // Kernel sockets would fail for the same reason.
        if why.isTransient { return (.none(because: reason), neighbour) }
      }
    }
    do {
      var route = try dependencies.host.socketRoute(to: address)
      // The mesh probes its path MTUs, but static VTEPs have no probing.
      if requestedHosts[.endpoint]?.contains(address) == true {
        route = route.map { ipsec.narrowing($0, to: address) }
      }
      return (route.map { .kernel($0, because: reason) } ?? .none(because: reason), neighbour)
    } catch {
      record("route", to: address, error)
      return (.none(because: "\(error)"), neighbour)
    }
  }

  private func nextHop(of address: UnderlayAddress, over link: Link) -> NextHopState {
    do {
      return try dependencies.host.nextHop(for: address, through: link.index)
    } catch {
      record("next hop", to: address, error)
      return .unresolved(.noRoute)
    }
  }

  private func record(
    _ what: Logger.Message, to address: UnderlayAddress, _ error: HostNetworkError
  ) {
    dependencies.logger.warning(
      what, metadata: ["address": "\(address)", "problem": "\(error)"])
  }
}

extension NextHopState.Reason {
  /// Whether the failure is temporary, so that falling back to sockets would not help.
  fileprivate var isTransient: Bool {
    switch self {
    case .resolving, .silent, .interfaceDown, .noRoute: true
    case .local, .unsupportedRoute, .otherInterface, .noSourceAddress, .notEthernet: false
    }
  }
}
