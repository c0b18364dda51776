// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing
import Telemetry
import Wire

/// The sleeve (UDP) overlay of one connection.
///
/// The accepting end learns the remote address from heartbeats, so the initiator may be behind a
/// NAT whose mapping changes. Once the link works, the path MTU and fragment delivery are probed
/// periodically. Secretbox uses the session key directly; other ciphers send nothing until the peer
/// has offered a key.
struct SleeveLink: Sendable {
  /// How long the lanes' ports stay in use after `recordLoad`.
  private static let bulkLifetime: Duration = .seconds(30)
  /// The lane probes a second that the rounds of all links share, so that heartbeats keep room.
  private static let laneProbeRate: Int = 256

  @CopyOnWrite private var options: OverlaySelector.Options
  private var search: PathMTUSearch
  private var fragmentation = FragmentDeliveryProber()
  private var lanePorts = LanePortMonitor()
  private var keyRotation: FrameKeyRotation?
  /// The secretbox keys, which use the session key without a key exchange.
  private var sharedSecurity: LinkKeySet?
  private var isStarted = false
  private var isProbing: Bool = false
  /// Until when long frames count as flowing, and until when in bulk.
  private var longFramesEnd: MeshInstant?
  private var bulkEnd: MeshInstant?
  /// Limits how often the link follows a change of the peer's source address.
  private var roamingBudget = TokenBucket(countMax: 1, pause: .seconds(1))
  private var probeReplyRateLimit = TokenBucket(countMax: 50, pause: .milliseconds(20))
  private var icmpReportRateLimit = TokenBucket(countMax: 10, pause: .milliseconds(100))

  /// This overlay's index in control messages.
  let index: UInt8
  var heartbeatMonitor: HeartbeatMonitor
  /// The remote UDP address. The accepting end learns it from the first heartbeat.
  private(set) var remote: UnderlaySocketAddress?
  var security: LinkKeySet? { keyRotation?.security ?? sharedSecurity }
  /// Whether IP fragments are known to reach the peer.
  var mayFragment: Bool { fragmentation.isPassed }
  var probeIntervals: ProbeIntervals = ProbeIntervals() {
    didSet {
      (search.checkPause, fragmentation.pause) = (
        probeIntervals.lengthCheck,
        options.rests ? ProbeIntervals.fragmentationTestMax : probeIntervals.fragmentationTest
      )
    }
  }
  /// Whether the link is on standby, which suspends fragmentation probes.
  var isSpare: Bool = false
  /// Whether the link rests and has few frames to send, which slows the heartbeats.
  private(set) var isIdle: Bool = false
  var counts = OverlaySelector.Counts()

  init(_ options: OverlaySelector.Options, index: UInt8) {
    _options = CopyOnWrite(wrappedValue: options.withoutKey)
    self.index = index
    heartbeatMonitor = HeartbeatMonitor(
      hasFastHeartbeats: options.hasFastHeartbeats, rests: options.rests)
    remote = options.isOutbound ? options.remoteAddress : nil
    if let key = options.key {
      if let terms = options.terms, terms.suite != .secretbox {
        keyRotation = FrameKeyRotation(
          terms.suite, layout: .sleeve, terms: terms, base: key, own: options.own,
          remote: options.remote)
      } else {
        sharedSecurity = Self.security(key, isOutbound: options.isOutbound)
      }
    }
    let sealing = options.key == nil ? 0 : 8 + SecretBox.overhead
    let extra: Int = options.remoteAddress.address.extraHeaderLength
    let headers = 20 + 8 + SleeveHeader.length + SleeveRecordHeader.length + EthernetHeader.length
    search = PathMTUSearch(underlayMTU: options.underlayMTU, overhead: headers + sealing + extra)
  }

  private static func security(_ key: SessionKey, isOutbound: Bool) -> LinkKeySet {
    LinkKeySet(
      suite: .secretbox,
      sealing: FrameKey(secretbox: key, isSenderOutbound: isOutbound, isEncrypting: true),
      openings: [FrameKey(secretbox: key, isSenderOutbound: !isOutbound, isEncrypting: false)],
      renewedAt: MeshInstant(nanoseconds: 0))
  }

  /// The largest inner IP packet that fits in one datagram.
  var mtu: Int { search.mtu }
  /// The largest outer IP packet that reaches the peer.
  var pathMTU: Int { search.mtu + search.overhead }
  var isRecoveringFromBlackHole: Bool { search.isRecovering }

  /// The link state for the data plane.
  var link: MeshForwardingState.Neighbour.Link {
    MeshForwardingState.Neighbour.Link(
      remote: remote, localPort: options.port, isWorking: heartbeatMonitor.isWorking,
      frameLengthMax: mtu + EthernetHeader.length,
      datagramLengthMax: max(
        0, search.datagramLengthMax - options.remoteAddress.address.extraHeaderLength),
      mayFragment: mayFragment, security: security, lanes: lanes)
  }

  /// Returns the link state while frames travel over TCP, where the probed MTU does not apply.
  func link(
    through bridge: UnderlaySocketAddress, underlayMTU: Int
  )
    -> MeshForwardingState.Neighbour.Link
  {
    var link: MeshForwardingState.Neighbour.Link = link
    let mtu: Int = min(underlayMTU, 65_000)
    link.bridge = bridge
    link.frameLengthMax = max(0, mtu - search.overhead) + EthernetHeader.length
    link.datagramLengthMax = max(0, mtu - 28 - options.remoteAddress.address.extraHeaderLength)
    return link
  }

  /// Secretbox has no room for a lane in its sequence field.
  private var lanes: LinkLanes? {
    guard keyRotation != nil, let count = options.remoteWorkerCount else { return nil }
    return LinkLanes(remoteWorkerCount: count, arePortsOpen: wantsPorts && lanePorts.arePortsOpen)
  }

  private var wantsPorts: Bool { bulkEnd != nil }

  /// Whether the periodic probes of the MTU and of fragmentation are suspended.
  private var skipsLongProbes: Bool { options.rests && longFramesEnd == nil }

  var nextDeadline: MeshInstant? {
    heartbeatMonitor.nextDeadline.earlier(searchDeadline).earlier(fragmentationDeadline)
      .earlier(keyRotation?.nextDeadline)
  }

  private var searchDeadline: MeshInstant? {
    skipsLongProbes && search.isResting ? nil : search.nextDeadline
  }

  private var fragmentationDeadline: MeshInstant? {
    skipsLongProbes && fragmentation.isResting ? nil : fragmentation.nextDeadline
  }

  // MARK: Inputs

  /// Starts key exchange and heartbeats.
  mutating func confirm(now: MeshInstant) -> [OverlayEffect] {
    heartbeatMonitor.begin(now: now)
    isStarted = true
    sharedSecurity?.renewedAt = now
    return send(keyRotation?.begin(now: now)) + heartbeat(now: now)
  }

  mutating func receive(_ special: OverlayControlFrame, now: MeshInstant) -> [OverlayEffect] {
    switch special.content {
    case .heartbeat(let uid, _)
    where lanes != nil && uid ^ ~options.connectionUID < UInt64(LanePortMonitor.laneCount):
      let isOpen: Bool = lanePorts.receiveProbe(lane: UInt8(uid ^ ~options.connectionUID))
      return isOpen ? [.control([index, OverlayControlMessageType.lanePortsOpen])] : []
    case .heartbeat(let connectionUID, _):
      guard connectionUID == options.connectionUID,
        special.source.address.family == options.remoteAddress.address.family
      else {
        counts.foreignSpecials += 1
        return []
      }
      return takeHeartbeat(from: special.source, now: now)
    case .fragmentationTest:
      return answer(OverlayControlMessageType.fragmentationReceived, now: now)
    case .lengthTest:
      let length = UInt16(
        clamping: max(special.frameLength, EthernetHeader.length) - EthernetHeader.length)
      return answer(
        OverlayControlMessageType.lengthVerified, [UInt8(length >> 8), UInt8(length & 0xFF)],
        now: now)
    case .damagedFragmentationTest:
      counts.malformed += 1
      return []
    }
  }

  mutating func setIdle(_ isIdle: Bool, now: MeshInstant) {
    (self.isIdle, heartbeatMonitor.longPause) = (isIdle, isIdle ? PathProber.keepalivePause : nil)
    if !isIdle { heartbeatMonitor.resume(now: now) }
  }

  mutating func recordLongFrames(now: MeshInstant) {
    longFramesEnd = now.advanced(by: .seconds(2))
    search.recordTraffic(now: now)
  }

  mutating func recordLoad(now: MeshInstant) -> [OverlayEffect] {
    guard heartbeatMonitor.isWorking else { return [] }
    bulkEnd = now.advanced(by: Self.bulkLifetime)
    let share: Int = max(1, Self.laneProbeRate / max(1, probeIntervals.neighbourCount))
    return laneProbes(count: lanePorts.takeRoundProbes(countMax: UInt8(clamping: share)))
  }

  mutating func doubt(now: MeshInstant) { heartbeatMonitor.doubt(now: now) }

  mutating func recordTraffic(at time: MeshInstant) { heartbeatMonitor.recordTraffic(at: time) }

  /// Handles a control message without its index byte. Returns nil if it is invalid.
  mutating func receiveControl(_ payload: ArraySlice<UInt8>, now: MeshInstant) -> [OverlayEffect]? {
    switch payload.first {
    case OverlayControlMessageType.sleeveAcknowledged:
      guard heartbeatMonitor.acknowledge(now: now) else { return nil }
      return test(now: now)
    case OverlayControlMessageType.fragmentationReceived:
      fragmentation.verified()
      return []
    case OverlayControlMessageType.lengthVerified:
      let data = payload.dropFirst()
      guard data.count >= 2 else { return nil }
      let length = data.prefix(2).reduce(0) { $0 << 8 | Int($1) }
      return lengthTest(search.verified(length, now: now))
    case OverlayControlMessageType.sleeveSecurity: return takeOffer(payload.dropFirst(), now: now)
    case OverlayControlMessageType.keyConfirmed:
      return keyRotation?.receiveConfirmation(payload.dropFirst(), now: now).map(send)
    case OverlayControlMessageType.lanePortsOpen, OverlayControlMessageType.lanePortsBlocked:
      guard lanes != nil else { return nil }
      lanePorts.arePortsOpen = payload.first == OverlayControlMessageType.lanePortsOpen
      return []
    case OverlayControlMessageType.retracted where options.hasFastHeartbeats:
      heartbeatMonitor.retract(now: now)
      rest()
      return []
    default: return nil
    }
  }

  /// Handles an ICMP path MTU report, subject to a rate limit.
  mutating func tooLong(pathMTU: Int, now: MeshInstant) -> [OverlayEffect] {
    guard heartbeatMonitor.isWorking, icmpReportRateLimit.take(now: now) else { return [] }
    return lengthTest(search.tooLong(pathMTU: pathMTU, now: now))
  }

  mutating func underlayChanged(_ mtu: Int, now: MeshInstant) -> [OverlayEffect] {
    search.underlayChanged(mtu, isUsed: heartbeatMonitor.isWorking)
    return heartbeatMonitor.isWorking ? lengthTest(search.begin(now: now)) : []
  }

  mutating func advance(now: MeshInstant) -> [OverlayEffect] {
    var effects: [OverlayEffect] = []
    if longFramesEnd.isDue(now) { longFramesEnd = nil }
    if bulkEnd.isDue(now) { bulkEnd = nil }
    if heartbeatMonitor.expire(now: now) {
      rest()
      if options.hasFastHeartbeats {
        effects.append(.control([index, OverlayControlMessageType.retracted]))
      }
    }
    if heartbeatMonitor.beatAt.isDue(now) { effects += heartbeat(now: now) }
    if isSpare { fragmentation.stop() }
    if fragmentationDeadline.isDue(now), fragmentation.advance(now: now) {
      effects.append(fragmentationTest)
    }
    effects += testFragments(now: now)
    effects += send(keyRotation?.advance(now: now))
    guard searchDeadline.isDue(now),
      let length: Int = search.advance(now: now, isAnswering: fragmentation.isPassed)
    else {
      return effects
    }
    return effects + lengthTest(length) + search.accompanyingLengths.flatMap { lengthTest($0) }
  }

  // MARK: Keys

  mutating func renewKey(now: MeshInstant) -> [OverlayEffect] { send(keyRotation?.renew(now: now)) }

  /// Rekeys from a new session key.
  mutating func rebase(
    _ key: SessionKey, generation: UInt8, now: MeshInstant
  ) -> [OverlayEffect] {
    send(keyRotation?.rebase(key, generation: generation, now: now))
  }

  private mutating func takeOffer(
    _ offer: ArraySlice<UInt8>, now: MeshInstant
  ) -> [OverlayEffect]? {
    guard let answer = keyRotation?.receiveOffer(offer, now: now) else { return nil }
    guard isStarted, heartbeatMonitor.beatAt == nil else { return send(answer) }
    return send(answer) + heartbeat(now: now)
  }

  private func send(_ messages: [FrameKeyRotation.Message]?) -> [OverlayEffect] {
    (messages ?? []).effects(.sleeve, index: index)
  }

  // MARK: Heartbeats

  private mutating func takeHeartbeat(
    from address: UnderlaySocketAddress, now: MeshInstant
  ) -> [OverlayEffect] {
    var effects: [OverlayEffect] = []
    if remote == nil {
      remote = address
      effects = heartbeat(now: now)
    } else if remote != address {
      if roamingBudget.take(now: now) { remote = address } else { counts.unfollowedAddresses += 1 }
    }
    if lanePorts.receiveHeartbeat() {
      effects.append(.control([index, OverlayControlMessageType.lanePortsBlocked]))
    }
    let isWorking = heartbeatMonitor.isWorking
    if heartbeatMonitor.handle(now: now) {
      effects.append(.control([index, OverlayControlMessageType.sleeveAcknowledged]))
    }
    return isWorking ? effects : effects + test(now: now)
  }

  /// Sends a heartbeat unless the remote address or the transmit key is still missing.
  private mutating func heartbeat(now: MeshInstant) -> [OverlayEffect] {
    guard remote != nil, keyRotation?.canSend != false else { return [] }
    heartbeatMonitor.beat(now: now, isAligned: probeIntervals.isLargeMesh)
    return laneProbes(count: 1)
      + [probe(SleeveControlFrame.heartbeatLength, connectionUID: options.connectionUID)]
  }

  /// Heartbeats with the inverted connection UID XOR the lane. The peer ignores their source.
  private mutating func laneProbes(count: UInt8) -> [OverlayEffect] {
    guard lanes != nil, wantsPorts else { return [] }
    return (0..<count).map { _ in
      let lane: UInt8 = lanePorts.takeLane()
      var probe = OverlayProbe(
        overlay: .sleeve, peer: options.remote, frameLength: SleeveControlFrame.heartbeatLength,
        connectionUID: ~options.connectionUID ^ UInt64(lane))
      probe.lane = lane
      return .probe(probe)
    }
  }

  // MARK: Probes

  /// Starts MTU and fragmentation probing once the link works.
  private mutating func test(now: MeshInstant) -> [OverlayEffect] {
    guard heartbeatMonitor.isWorking, !isProbing else { return [] }
    isProbing = true
    return testFragments(now: now) + lengthTest(search.begin(now: now))
  }

  /// Starts fragmentation probing unless it is running or the link is on standby.
  private mutating func testFragments(now: MeshInstant) -> [OverlayEffect] {
    guard isProbing, !isSpare, fragmentation.nextDeadline == nil else { return [] }
    fragmentation.begin(now: now)
    return [fragmentationTest]
  }

  /// Stops probing while the link is down.
  private mutating func rest() {
    isProbing = false
    search.stop()
    fragmentation.stop()
  }

  private var fragmentationTest: OverlayEffect {
    probe(FragmentDeliveryProber.frameLength, isFragmentable: true)
  }

  private func lengthTest(_ length: Int?) -> [OverlayEffect] {
    length.map { [probe($0 + EthernetHeader.length)] } ?? []
  }

  /// Acknowledges a probe. Rate-limited, as unencrypted probes can be spoofed.
  private mutating func answer(
    _ subTag: UInt8, _ data: [UInt8] = [], now: MeshInstant
  ) -> [OverlayEffect] {
    guard probeReplyRateLimit.take(now: now) else {
      counts.unansweredTests += 1
      return []
    }
    return [.control([index, subTag] + data)]
  }

  private func probe(
    _ frameLength: Int, connectionUID: UInt64? = nil, isFragmentable: Bool = false
  ) -> OverlayEffect {
    .probe(
      OverlayProbe(
        overlay: .sleeve, peer: options.remote, frameLength: frameLength,
        connectionUID: connectionUID, isFragmentable: isFragmentable))
  }
}
