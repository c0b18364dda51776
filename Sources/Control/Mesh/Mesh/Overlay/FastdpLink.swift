// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing
import Telemetry

/// The VXLAN (fastdp) overlay of one connection.
///
/// MTU-sized heartbeats validate the path, so there is no MTU search; in larger meshes most are
/// short (`HeartbeatSizeSelector`). The remote address comes from the TCP session and then follows
/// the source of heartbeats. Encryption uses ESP, which sends nothing until the peer has offered a
/// key.
struct FastdpLink: Sendable {
  /// The size of the outer IPv4, UDP and VXLAN headers.
  static let overhead = 36
  /// The size of a short heartbeat: Ethernet header, connection UID and length field.
  static let heartbeatLengthMin = 24

  /// How long an ICMP report applies. Each full-size heartbeat that does not fit renews it.
  private static let reportLifetime: Duration = HeartbeatMonitor.pauseSlow + .seconds(2)

  @CopyOnWrite private var options: OverlaySelector.Options
  private var underlayMTU: Int
  private var overlayMTU: Int
  private var peerFrameLengthMax: Int?
  /// The latest ICMP path MTU report, which may be forged.
  private var report: (pathMTU: Int, expiry: MeshInstant)?
  /// The path MTU according to both `report` and sleeve's probes, if below the underlay's MTU.
  private var pathMTU: Int?
  private var keyRotation: FrameKeyRotation?
  private var isStarted = false
  /// Whether the link sends no heartbeats, because sleeve works on a connection that rests.
  private(set) var isSpare: Bool = false
  private var heartbeatSizes = HeartbeatSizeSelector()
  private var addressChangeRateLimit = TokenBucket(countMax: 1, pause: .seconds(1))

  /// This overlay's index in control messages.
  let index: UInt8
  /// Why VXLAN is disabled on this connection; nil if VXLAN is enabled.
  private(set) var refusal: String?
  var heartbeatMonitor: HeartbeatMonitor
  private(set) var remote: UnderlaySocketAddress
  let localPort: UInt16
  var probeIntervals = ProbeIntervals()
  var counts = OverlaySelector.Counts()

  init(_ options: OverlaySelector.Options, index: UInt8) {
    _options = CopyOnWrite(wrappedValue: options.withoutKey)
    self.index = index
    underlayMTU = options.underlayMTU
    overlayMTU = options.overlayMTU
    heartbeatMonitor = HeartbeatMonitor(hasFastHeartbeats: options.hasFastHeartbeats)
    // Both ends use the dialled TCP port plus one.
    let meshPort = options.isOutbound ? options.remoteAddress.port : options.port
    localPort = meshPort &+ 1
    remote = UnderlaySocketAddress(options.remoteAddress.address, port: localPort)
    refusal =
      if options.key != nil, options.terms?.canUseESP != true {
        "encrypted fastdp needs AES, which this CPU does not support"
      } else if !options.hasShortIDs {
        "fastdp needs peers with short IDs"
      } else if meshPort == .max {
        "fastdp has no port"
      } else { nil }
    guard refusal == nil, let key = options.key, let terms = options.terms else { return }
    keyRotation = FrameKeyRotation(
      .aes256gcm, layout: .esp, terms: terms, base: key, own: options.own, remote: options.remote)
  }

  var isWorking: Bool { refusal == nil && !isSpare && heartbeatMonitor.isWorking }

  /// The largest inner frame that needs no fragmentation.
  var frameLengthMax: Int {
    max(0, min(ownLengthMax, peerFrameLengthMax ?? .max, pathMTU.map(lengthMax) ?? .max))
  }

  /// The frame size limit imposed by the local underlay MTU alone.
  private var ownLengthMax: Int { lengthMax(within: underlayMTU) }

  private func lengthMax(within packetLength: Int) -> Int {
    let mtu: Int = packetLength - remote.address.extraHeaderLength
    guard keyRotation != nil else { return mtu - Self.overhead }
    // Outer IPv4, SPI, sequence number, IV and ICV; then UDP, VXLAN and ESP trailer, padded to 4.
    return ((mtu - 52) & ~3) - 18
  }

  /// The link state for the data plane, or nil if VXLAN is disabled.
  var link: MeshForwardingState.Neighbour.Link? {
    guard refusal == nil else { return nil }
    return MeshForwardingState.Neighbour.Link(
      remote: remote, localPort: localPort, isWorking: isWorking,
      frameLengthMax: frameLengthMax, datagramLengthMax: 0, mayFragment: false,
      probeLengthMax: max(0, ownLengthMax), security: keyRotation?.security)
  }

  var nextDeadline: MeshInstant? {
    guard refusal == nil else { return nil }
    return (isSpare ? heartbeatMonitor.expiry : heartbeatMonitor.nextDeadline).earlier(
      keyRotation?.nextDeadline)
  }

  // MARK: Inputs

  /// Starts key exchange and heartbeats.
  mutating func confirm(now: MeshInstant) -> [OverlayEffect] {
    guard refusal == nil else { return [] }
    heartbeatMonitor.begin(now: now)
    isStarted = true
    return send(keyRotation?.begin(now: now)) + heartbeat(now: now)
  }

  mutating func receive(_ special: OverlayControlFrame, now: MeshInstant) -> [OverlayEffect] {
    guard refusal == nil else { return [] }
    guard case .heartbeat(let connectionUID, let length) = special.content,
      length == special.frameLength
    else {
      counts.malformed += 1
      return []
    }
    guard connectionUID == options.connectionUID else {
      counts.foreignSpecials += 1
      return []
    }
    let isShort: Bool = options.isQuiet && length == Self.heartbeatLengthMin
    // Only a full-size heartbeat can bring the link up.
    guard heartbeatMonitor.isHeard || !isShort else { return [] }
    if !isShort { peerFrameLengthMax = length }
    if special.source.address != remote.address,
      special.source.address.family == remote.address.family
    {
      if addressChangeRateLimit.take(now: now) {
        remote.address = special.source.address
      } else {
        counts.unfollowedAddresses += 1
      }
    }
    let isAwaited: Bool = heartbeatSizes.handle(isShort: isShort)
    return heartbeatMonitor.handle(now: now) || isAwaited
      ? [.control([index, OverlayControlMessageType.fastdpAcknowledged])] : []
  }

  /// Handles a control message without its index byte. Returns nil if it is invalid.
  mutating func receiveControl(_ payload: ArraySlice<UInt8>, now: MeshInstant) -> [OverlayEffect]? {
    guard let subTag = payload.first else { return nil }
    switch subTag {
    case _ where refusal != nil:
      return subTag <= OverlayControlMessageType.fastdpSecurity ? [] : nil
    case OverlayControlMessageType.fastdpSecurity: return takeOffer(payload.dropFirst(), now: now)
    case OverlayControlMessageType.keyConfirmed:
      return keyRotation?.receiveConfirmation(payload.dropFirst(), now: now).map(send)
    case OverlayControlMessageType.fastdpAcknowledged:
      heartbeatMonitor.longPause = nil
      guard heartbeatMonitor.acknowledge(now: now) else { return nil }
      heartbeatSizes.prove(now: now)
      return []
    case OverlayControlMessageType.retracted where options.hasFastHeartbeats:
      heartbeatMonitor.retract(now: now)
      return []
    default: return nil
    }
  }

  mutating func advance(now: MeshInstant) -> [OverlayEffect] {
    guard refusal == nil else { return [] }
    var effects: [OverlayEffect] = []
    if (report?.expiry).isDue(now) { report = nil }
    if heartbeatMonitor.expire(now: now), options.hasFastHeartbeats {
      effects.append(.control([index, OverlayControlMessageType.retracted]))
    }
    if !isSpare, heartbeatMonitor.beatAt.isDue(now) { effects += heartbeat(now: now) }
    return effects + send(keyRotation?.advance(now: now))
  }

  mutating func setSpare(_ isSpare: Bool, now: MeshInstant) {
    if self.isSpare, !isSpare { heartbeatMonitor.resume(now: now) }
    self.isSpare = isSpare
  }

  /// Records an ICMP path MTU report, which takes effect through `confirmReport`.
  mutating func tooLong(pathMTU: Int, now: MeshInstant) {
    guard pathMTU >= PathMTUSearch.pathMTUMin else { return }
    report = (pathMTU, now.advanced(by: Self.reportLifetime))
  }

  /// Limits frames to a reported path MTU as far as sleeve's probes agree. Traffic then continues
  /// until the full-size heartbeats time out and sleeve takes over.
  mutating func confirmReport(probedMTU: Int) {
    pathMTU = probedMTU < underlayMTU ? report.map { max($0.pathMTU, probedMTU) } : nil
    if let pathMTU, lengthMax(within: pathMTU) < overlayMTU + 14 { heartbeatSizes.doubt() }
  }

  mutating func underlayChanged(_ mtu: Int) {
    underlayMTU = mtu
    heartbeatSizes.doubt()
  }

  mutating func overlayChanged(_ mtu: Int) {
    overlayMTU = mtu
    heartbeatSizes.doubt()
  }

  /// Sends a heartbeat unless the transmit key is still missing.
  private mutating func heartbeat(now: MeshInstant) -> [OverlayEffect] {
    guard keyRotation?.canSend != false else { return [] }
    heartbeatMonitor.longPause =
      options.rests && !heartbeatMonitor.isAcknowledged ? HeartbeatMonitor.silenceMax : nil
    heartbeatMonitor.beat(now: now, isAligned: probeIntervals.isLargeMesh)
    let pause: Duration? =
      options.isQuiet && heartbeatMonitor.isAcknowledged && !heartbeatMonitor.sendsSlowly
      ? probeIntervals.longHeartbeat : nil
    return [.probe(heartbeatProbe(isShort: heartbeatSizes.takeShort(pause: pause, now: now)))]
  }

  func heartbeatProbe(isShort: Bool) -> OverlayProbe {
    // Cap the size, or the link would never come up for frames that do fit.
    let isPlain: Bool = keyRotation == nil && !remote.address.isIPv6
    let lengthMax = isPlain ? .max : max(ownLengthMax, Self.heartbeatLengthMin)
    return OverlayProbe(
      overlay: .fastdp, peer: options.remote,
      frameLength: isShort ? Self.heartbeatLengthMin : min(overlayMTU + 14, lengthMax),
      connectionUID: options.connectionUID)
  }

  // MARK: Keys

  mutating func renewKey(now: MeshInstant) -> [OverlayEffect] {
    refusal == nil ? send(keyRotation?.renew(now: now)) : []
  }

  /// Rekeys from a new session key.
  mutating func rebase(
    _ key: SessionKey, generation: UInt8, now: MeshInstant
  ) -> [OverlayEffect] {
    refusal == nil ? send(keyRotation?.rebase(key, generation: generation, now: now)) : []
  }

  private mutating func takeOffer(
    _ offer: ArraySlice<UInt8>, now: MeshInstant
  ) -> [OverlayEffect]? {
    guard keyRotation != nil else { return nil }
    guard let answer = keyRotation?.receiveOffer(offer, now: now) else {
      // Weave Net also disables the overlay in this case.
      guard options.terms?.isRenewable == false, offer.count != FrameKeyOffer.length else {
        return nil
      }
      refusal = "the peer offered a key for fastdp of \(offer.count) bytes instead of 64"
      return []
    }
    guard isStarted, heartbeatMonitor.beatAt == nil else { return send(answer) }
    return send(answer) + heartbeat(now: now)
  }

  private func send(_ messages: [FrameKeyRotation.Message]?) -> [OverlayEffect] {
    (messages ?? []).effects(.fastdp, index: index)
  }
}
