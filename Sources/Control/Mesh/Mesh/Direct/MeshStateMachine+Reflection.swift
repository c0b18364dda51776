// SPDX-License-Identifier: Apache-2.0

import Inet

/// What two neighbours tell each other about the source addresses that they see.
struct AddressReflection: Sendable {
  static let reportSubTag: UInt8 = 136
  static let querySubTag: UInt8 = 137
  static let unansweredCountMax: Int = 20

  /// This host's address as the neighbour sees it. The port is 0 until a datagram has arrived.
  var own: UnderlaySocketAddress?
  /// The neighbour's source address as we last reported it; nil before the first report.
  var lastReported: UnderlaySocketAddress?
  /// When to query the neighbour, which keeps the session's NAT mapping and reveals its loss.
  var queryAt: MeshInstant?
  var unansweredCount: Int = 0
  /// Whether the session's local address has been removed from the underlay.
  var hasLostAddress: Bool = false
}

// Learns this host's public addresses, and replaces the sessions that a NAT or a move has broken.
extension MeshStateMachine {
  func supportsReflection(_ connection: MeshConnection) -> Bool {
    options.traversalPorts != nil
      && connection.peering?.features.extensions.contains(HandshakeFeatureFlag.paths) == true
  }

  /// Tells a neighbour its source address, if the address has changed or `isRequested`.
  mutating func reflect(on session: SessionIdentifier, isRequested: Bool = false) {
    guard let connection = connections[session], supportsReflection(connection) else { return }
    var address = UnderlaySocketAddress(connection.remote.address, port: 0)
    if let link = connection.peering?.overlay.sleeveLink, link.isWorking, let remote = link.remote,
      remote.isCandidate
    {
      address = remote
    }
    guard isRequested || address != connection.reflection.lastReported else { return }
    connections[session]?.reflection.lastReported = address
    send(.overlayControl, [0, AddressReflection.reportSubTag] + address.wireBytes, on: session)
  }

  mutating func receiveReflection(_ data: ArraySlice<UInt8>, on session: SessionIdentifier) {
    guard let connection = connections[session], supportsReflection(connection),
      let address = UnderlaySocketAddress(wireBytes: data)
    else { return counts.overlays.badControls += 1 }
    guard address != connection.reflection.own else { return }
    connections[session]?.reflection.own = address
    direct.isStale = true
    if connection.isOutbound, address.address != connection.local.address { scheduleQuery(session) }
  }

  mutating func queryReflection(on session: SessionIdentifier) {
    guard let count: Int = connections[session]?.reflection.unansweredCount else { return }
    guard count < AddressReflection.unansweredCountMax else {
      return redial(session, because: "no answer through the NAT; reconnecting")
    }
    connections[session]?.reflection.unansweredCount = count + 1
    send(.overlayControl, [0, AddressReflection.querySubTag], on: session)
    scheduleQuery(session)
  }

  private mutating func scheduleQuery(_ session: SessionIdentifier) {
    let pause: Duration = .milliseconds(min(max(300 * sessionOfPeer.count, 1000), 15_000))
    connections[session]?.reflection.queryAt = now.advanced(by: pause)
    deadlineChanged(of: session)
  }

  /// Redials the sessions whose local address another has replaced. TCP would only time out.
  mutating func addressesChanged(_ addresses: [UnderlayAddress]) {
    let former: [UnderlayAddress] = direct.addresses
    (direct.addresses, direct.isStale) = (addresses, true)
    for session in sessions(where: { $0.isOutbound && supportsReflection($0) }) {
      guard let connection: MeshConnection = connections[session] else { continue }
      let local: UnderlayAddress = connection.local.address
      let isLost: Bool =
        !addresses.contains(local)
        && (former.contains(local) || connection.reflection.hasLostAddress)
      connections[session]?.reflection.hasLostAddress = isLost
      if isLost, addresses.contains(where: { $0.family == local.family && !$0.isAuxiliary }) {
        redial(session, because: "this host no longer has the address \(local); reconnecting")
      }
    }
  }

  private mutating func redial(_ session: SessionIdentifier, because problem: String) {
    effects.append(.close(session))
    end(session, SessionCloseReason(refusal: .closed, problem: problem, isClosed: true))
  }

  // MARK: Candidates

  var candidates: PathCandidates {
    let neighbours: [MeshConnection] = sessionOfPeer.sorted { $0.key < $1.key }.compactMap {
      connections[$0.value]
    }
    let own: [UnderlayAddress] = neighbours.map(\.local.address) + direct.addresses
    // The port that each observer outside the NAT sees.
    var ports: [UnderlayAddress: UInt16] = [:]
    var reflected: [UnderlaySocketAddress] = []
    for connection in neighbours {
      guard let seen = connection.reflection.own, seen.isCandidate else { continue }
      reflected.append(seen)
      if !seen.address.isIPv6, !own.contains(seen.address) {
        ports[connection.remote.address] = seen.port
      }
    }
    for path in ports.isEmpty ? [] : direct.peers.values.compactMap(\.path)
    where path.isAnswering && !path.isLocal && path.route.localPort == nil {
      let observer: UnderlayAddress = path.route.remote.address
      guard !observer.isIPv6, !reflected.contains(where: { $0.address == observer }) else {
        continue
      }
      ports[observer] = min(ports[observer] ?? .max, path.reflectedPort)
    }
    return PathCandidates(
      local: Self.shortlist(own.map { UnderlaySocketAddress($0, port: options.port) }),
      reflected: Self.shortlist(reflected), mapping: mapping(seenAs: Array(ports.values)),
      canSearch: direct.canSearch)
  }

  private func mapping(seenAs ports: [UInt16]) -> NATMapping {
    if ports.isEmpty { return .untranslated }
    if ports.contains(options.port) { return .portPreserving }
    if ports.count == 1 { return .undetermined }
    return Set(ports).count < ports.count ? .endpointIndependent : .endpointDependent
  }

  /// Removes duplicates, and leaves room for both address families.
  private static func shortlist(_ all: [UnderlaySocketAddress]) -> [UnderlaySocketAddress] {
    var seen: Set<UnderlaySocketAddress> = []
    let unique: [UnderlaySocketAddress] = all.filter { $0.isCandidate && seen.insert($0).inserted }
    let families = [unique.filter { !$0.address.isIPv6 }, unique.filter(\.address.isIPv6)]
    return Array(families.interleaved().prefix(PathCandidates.countMax))
  }
}
