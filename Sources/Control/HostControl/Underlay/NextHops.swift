// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import ControlTypes
internal import HostNetwork
internal import Inet
internal import Logging

/// How each host that somebody wants to reach is reached, as the kernel says.
struct NextHops {
  private let dependencies: Dependencies
  private var wanted: [NextHopClient: Set<UnderlayAddress>] = [:]
  /// The hosts or routers whose hardware addresses the kernel was asked to keep, by destination.
  private var neighbours: [UnderlayAddress: UnderlayAddress] = [:]
  /// All that is wanted, and the way there.
  private(set) var known: [UnderlayAddress: UnderlayPath] = [:]
  /// Holds for ways that are found from now on.
  var ipsec = HostIPsec()

  init(_ dependencies: Dependencies) { self.dependencies = dependencies }

  /// Whether some host cannot be reached at present.
  var isIncomplete: Bool { known.values.contains { !$0.isOpen } }

  /// Somebody wants to reach these hosts, and no others any more; who is new is asked for.
  ///
  /// - `link`: the interface that frames can be sent by directly; nil if there is none.
  /// - `refusal`: why nothing is sent directly then.
  /// - Returns: whether some host is not wanted any more.
  mutating func want(
    _ addresses: Set<UnderlayAddress>, for destination: NextHopClient, over link: Link?,
    refusal: String
  ) -> Bool {
    wanted[destination] = addresses
    let all = wanted.values.reduce(into: Set<UnderlayAddress>()) { $0.formUnion($1) }
    let before = known.count
    known = known.filter { all.contains($0.key) }
    neighbours = neighbours.filter { all.contains($0.key) }
    let hasLeft = known.count < before
    for address in all where known[address] == nil {
      find(address, over: link, refusal: refusal)
    }
    return hasLeft
  }

  /// Asks for all of them again; whether anything is different now.
  mutating func refresh(over link: Link?, refusal: String) -> Bool {
    let before = known
    for address in before.keys { find(address, over: link, refusal: refusal) }
    return known != before
  }

  /// Has the kernel forget hardware addresses that nobody needs any more, and those that a
  /// predecessor asked for and we do not.
  func forgetOthers(on link: Link?) {
    do {
      try dependencies.host.forgetNeighbours(except: Set(neighbours.values), on: link?.index)
    } catch {
      dependencies.logger.warning("neighbours", metadata: ["problem": "\(error)"])
    }
  }

  private mutating func find(_ address: UnderlayAddress, over link: Link?, refusal: String) {
    let (way, neighbour) = way(to: address, over: link, refusal: refusal)
    known[address] = way
    neighbours[address] = neighbour
  }

  /// How packets reach a host now: directly if its route leaves by the interface and the next hop's
  /// hardware address is known; as the kernel sends them if it leaves elsewhere, or IPsec wants
  /// them.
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
        // The kernel would not get there either.
        if why.isTransient { return (.none(because: reason), neighbour) }
      }
    }
    do {
      var route = try dependencies.host.socketRoute(to: address)
      // The mesh measures its paths; nobody does that for an endpoint.
      if wanted[.endpoint]?.contains(address) == true {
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
  /// Whether the way is the underlay's, and only does not work at the moment.
  fileprivate var isTransient: Bool {
    switch self {
    case .asking, .silent, .interfaceDown, .noRoute: true
    case .local, .unsupportedRoute, .otherInterface, .noSourceAddress, .notEthernet: false
    }
  }
}
