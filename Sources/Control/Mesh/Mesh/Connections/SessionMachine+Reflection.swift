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
  /// All queries of the session, and how many of them have been answered.
  var queryCount: Int = 0
  var answerCount: Int = 0
  /// This host's addresses as the neighbour sees them on routes other than the session's.
  var others: [UnderlaySocketAddress] = []
  /// The neighbour's such addresses that it was told.
  var reportedOthers: [UnderlaySocketAddress] = []
  /// The addresses that the neighbour was told in `PathMessage.addresses`, and those it has told.
  var announced: PathCandidates?
  var peerAddresses: [UnderlaySocketAddress]?
}

extension MeshConnection {
  func supportsReflection(_ options: MeshStateMachine.Options) -> Bool {
    options.traversalPorts != nil
      && peering?.features.extensions.contains(HandshakeFeatureFlag.paths) == true
  }
}

// Learns this host's public addresses, and replaces the sessions that a NAT or a move has broken.
extension SessionMachine {
  /// Tells a neighbour its source address, if the address has changed or `isRequested`.
  mutating func reflect(
    on session: SessionIdentifier, isRequested: Bool = false, _ context: inout MeshContext
  ) {
    guard let connection = connections[session], connection.supportsReflection(context.options)
    else { return }
    var address = UnderlaySocketAddress(connection.remote.address, port: 0)
    if let link = connection.peering?.overlay.sleeveLink, link.isWorking, let remote = link.remote,
      remote.isCandidate
    {
      address = remote
    }
    guard isRequested || address != connection.reflection.lastReported else { return }
    connections[session]?.reflection.lastReported = address
    send(
      .overlayControl, [0, AddressReflection.reportSubTag] + address.wireBytes, on: session,
      &context)
  }

  mutating func receiveReflection(
    _ data: ArraySlice<UInt8>, on session: SessionIdentifier, _ context: inout MeshContext
  ) {
    guard let connection = connections[session], connection.supportsReflection(context.options),
      let address = UnderlaySocketAddress(wireBytes: data)
    else { return context.counts.overlays.badControls += 1 }
    if connection.reflection.answerCount < connection.reflection.queryCount {
      let count: Int = connection.reflection.answerCount + 1
      connections[session]?.reflection.answerCount = count
      connections[session]?.peering?.fallback?.requests.recordAnswers(
        count: count, now: context.now)
      deadlineChanged(of: session)
    }
    guard address != connection.reflection.own else { return }
    // Other members would probe the address.
    if !connection.isLimited || address.address.isPublic
      || address.address == connection.local.address
    {
      connections[session]?.reflection.own = address
    } else if connection.reflection.queryAt != nil {
      return
    }
    outputs.append(.traversalChanged)
    if connection.isOutbound, address.address != connection.local.address {
      scheduleQuery(session, context)
    }
  }

  mutating func queryReflection(on session: SessionIdentifier, _ context: inout MeshContext) {
    guard let count: Int = connections[session]?.reflection.unansweredCount else { return }
    guard count < AddressReflection.unansweredCountMax else {
      return redial(session, because: "no answer through the NAT", &context)
    }
    connections[session]?.reflection.unansweredCount = count + 1
    sendQuery(on: session, &context)
    scheduleQuery(session, context)
  }

  /// Returns the query's number, or nil if the neighbour does not answer queries.
  @discardableResult
  mutating func sendQuery(on session: SessionIdentifier, _ context: inout MeshContext) -> Int? {
    guard connections[session]?.supportsReflection(context.options) == true else { return nil }
    connections[session]?.reflection.queryCount += 1
    send(.overlayControl, [0, AddressReflection.querySubTag], on: session, &context)
    return connections[session]?.reflection.queryCount
  }

  private mutating func scheduleQuery(_ session: SessionIdentifier, _ context: MeshContext) {
    let isResting: Bool =
      !isHostBusy && connections[session]?.peering?.overlay.rests == true
    let busy: Duration = .milliseconds(max(300 * sessionOfPeer.count, 1000))
    let pause: Duration =
      isResting ? PathProber.keepalivePause : min(busy, PathProber.keepalivePause)
    connections[session]?.reflection.queryAt = context.now.advanced(by: pause)
    deadlineChanged(of: session)
  }

  /// Steady traffic ends the long pauses, because frames must soon notice a lost NAT mapping.
  mutating func setHostBusy(_ isBusy: Bool, _ context: inout MeshContext) {
    isHostBusy = isBusy
    guard isBusy else { return }
    for session in all(where: {
      $0.reflection.queryAt != nil && $0.peering?.overlay.rests == true
    }) {
      queryReflection(on: session, &context)
    }
  }

  /// Tells a neighbour the source of a ping from another address, such as its public one.
  mutating func reflectOtherSource(
    _ source: UnderlaySocketAddress, on session: SessionIdentifier, _ context: inout MeshContext
  ) {
    guard let connection = connections[session], source.address != connection.remote.address,
      !connection.reflection.reportedOthers.contains(source), source.isCandidate
    else { return }
    connections[session]?.reflection.reportedOthers =
      connection.reflection.reportedOthers.suffix(PathCandidates.countMax - 1) + [source]
    context.send(.seenAt(source), on: session)
  }

  /// Tells measured neighbours the addresses that may lead to a better path.
  mutating func announce(_ own: PathCandidates, _ context: inout MeshContext) {
    for session in all(where: {
      $0.peering?.isMeasured == true && $0.reflection.announced != own
    }) {
      connections[session]?.reflection.announced = own
      context.send(.addresses(own), on: session)
    }
  }

  mutating func redial(
    _ session: SessionIdentifier, because problem: String, _ context: inout MeshContext
  ) {
    context.effects.append(.close(session))
    end(
      session,
      SessionCloseReason(refusal: .closed, problem: "\(problem); reconnecting", isClosed: true),
      &context)
  }

  mutating func receivePathMessage(
    _ data: ArraySlice<UInt8>, on session: SessionIdentifier, _ context: inout MeshContext
  ) {
    guard let peering = connections[session]?.peering, peering.isMeasured,
      var message = PathMessage(Array(data))
    else { return context.counts.overlays.badControls += 1 }
    if connections[session]?.isLimited == true {
      if case .addresses(let all) = message { message = .addresses(all.withoutPrivateAddresses) }
      if case .seenAt(let seen) = message, !seen.address.isPublic { return }
    }
    switch message {
    case .addresses(let remote): connections[session]?.reflection.peerAddresses = remote.all
    case .seenAt(let address):
      guard let known = connections[session]?.reflection.others, !known.contains(address) else {
        return
      }
      connections[session]?.reflection.others =
        known.suffix(PathCandidates.countMax - 1) + [address]
    case .ping, .pong, .legQuery, .leg: break
    }
    outputs.append(.pathMessage(message, from: peering.features.name))
  }
}
