// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

/// VXLAN's end of one connection.
///
/// Its heartbeats are as long as the longest frame of a container, so that whoever hears them knows
/// that the path carries it: there is no search. In a larger mesh most are short
/// (`HeartbeatLengths`). Where datagrams go follows from the addresses of the TCP session, and from
/// where heartbeats come. Sealed they are ESP, which sends nothing before the other end has chosen
/// a key.
struct FastdpLink: Sendable {
  /// Bytes of an IP packet around an inner frame: IPv4, UDP, VXLAN.
  static let overhead = 36
  /// An Ethernet header, the connection's number, the frame's length.
  static let heartbeatLengthMin = 24

  private let options: OverlaySelector.Options
  private var underlayMTU: Int
  private var overlayMTU: Int
  private var announcedLength: Int?
  private var exchange: KeyExchange?
  private var isConfirmed = false
  private var lengths = HeartbeatLengths()
  private var changes = TokenBucket(countMax: 1, pause: .seconds(1))

  /// What control messages call it.
  let index: UInt8
  /// Why it is never used; nil: it may be.
  private(set) var refusal: String?
  /// Whether frames get through.
  private(set) var heartbeatMonitor: HeartbeatMonitor
  /// Where datagrams go.
  private(set) var remote: UnderlaySocketAddress
  /// Our port that datagrams come to.
  let localPort: UInt16
  /// How often it is tested.
  var probeIntervals = ProbeIntervals()
  /// What could not be used.
  var counts = OverlaySelector.Counts()

  /// Prepares it.
  init(_ options: OverlaySelector.Options, index: UInt8) {
    self.options = options
    self.index = index
    underlayMTU = options.underlayMTU
    overlayMTU = options.overlayMTU
    heartbeatMonitor = HeartbeatMonitor(isLively: options.isLively)
    // Both ends use the port after the one that was dialled.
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
    exchange = KeyExchange(
      .aes256gcm, layout: .esp, terms: terms, base: key, own: options.own, remote: options.remote)
  }

  /// Whether it may carry frames.
  var isWorking: Bool { refusal == nil && heartbeatMonitor.isWorking }

  /// Longest inner frame that goes in one piece.
  var frameLengthMax: Int {
    max(0, min(ownLengthMax, announcedLength ?? .max))
  }

  /// The same as far as we know without the other end.
  private var ownLengthMax: Int {
    let mtu: Int = underlayMTU - remote.address.extraHeaderLength
    guard exchange != nil else { return mtu - Self.overhead }
    // IPv4, SPI and number, IV, tag; within it UDP, VXLAN and ESP's trailer, in steps of 4.
    return ((mtu - 52) & ~3) - 18
  }

  /// What the data plane has to know; nil: it is never used.
  var link: MeshForwarding.Neighbour.Link? {
    guard refusal == nil else { return nil }
    return MeshForwarding.Neighbour.Link(
      remote: remote, localPort: localPort, isWorking: heartbeatMonitor.isWorking,
      frameLengthMax: frameLengthMax, datagramLengthMax: 0, mayFragment: false,
      probeLengthMax: max(0, ownLengthMax), security: exchange?.security)
  }

  /// When something is due; nil: never.
  var nextDeadline: MeshInstant? {
    guard refusal == nil else { return nil }
    return heartbeatMonitor.nextDeadline.earlier(exchange?.nextDeadline)
  }

  // MARK: Inputs

  /// Heartbeats may travel from now on.
  mutating func confirm(now: MeshInstant) -> [OverlayEffect] {
    guard refusal == nil else { return [] }
    heartbeatMonitor.begin(now: now)
    isConfirmed = true
    return send(exchange?.begin(now: now)) + heartbeat(now: now)
  }

  /// Takes a special frame.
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
    // Only a long one shows that frames get through again.
    guard heartbeatMonitor.isHeard || !isShort else { return [] }
    if !isShort { announcedLength = length }
    if special.source.address != remote.address,
      special.source.address.family == remote.address.family
    {
      if changes.take(now: now) {
        remote.address = special.source.address
      } else {
        counts.unfollowedAddresses += 1
      }
    }
    let isAwaited: Bool = lengths.handle(isShort: isShort)
    return heartbeatMonitor.handle(now: now) || isAwaited
      ? [.control([index, OverlaySubTag.fastdpAcknowledged])] : []
  }

  /// Takes an overlay control message without its index; nil if it makes no sense.
  mutating func receiveControl(_ payload: ArraySlice<UInt8>, now: MeshInstant) -> [OverlayEffect]? {
    guard let subTag = payload.first else { return nil }
    switch subTag {
    case _ where refusal != nil: return subTag <= OverlaySubTag.fastdpSecurity ? [] : nil
    case OverlaySubTag.fastdpSecurity: return takeOffer(payload.dropFirst(), now: now)
    case OverlaySubTag.keyConfirmed:
      return exchange?.receiveConfirmation(payload.dropFirst(), now: now).map(send)
    case OverlaySubTag.fastdpAcknowledged:
      guard heartbeatMonitor.acknowledge(now: now) else { return nil }
      lengths.prove(now: now)
      return []
    case OverlaySubTag.retracted where options.isLively:
      heartbeatMonitor.retract(now: now)
      return []
    default: return nil
    }
  }

  /// Does what is due.
  mutating func advance(now: MeshInstant) -> [OverlayEffect] {
    guard refusal == nil else { return [] }
    var effects: [OverlayEffect] = []
    if heartbeatMonitor.expire(now: now), options.isLively {
      effects.append(.control([index, OverlaySubTag.retracted]))
    }
    if heartbeatMonitor.beatAt.isDue(now) { effects += heartbeat(now: now) }
    return effects + send(exchange?.advance(now: now))
  }

  /// The underlay carries packets of another length from now on.
  mutating func underlayChanged(_ mtu: Int) {
    underlayMTU = mtu
    lengths.doubt()
  }

  /// Containers send packets of another length from now on.
  mutating func overlayChanged(_ mtu: Int) {
    overlayMTU = mtu
    lengths.doubt()
  }

  /// A heartbeat, if there is a key for it or it needs none.
  private mutating func heartbeat(now: MeshInstant) -> [OverlayEffect] {
    guard exchange?.canSend != false else { return [] }
    heartbeatMonitor.beat(now: now, isAligned: probeIntervals.isLargeMesh)
    let pause: Duration? =
      options.isQuiet && heartbeatMonitor.isAcknowledged ? probeIntervals.longHeartbeat : nil
    let isShort: Bool = lengths.takeShort(pause: pause, now: now)
    // What does not fit would never tell that shorter frames get through.
    let isPlain: Bool = exchange == nil && !remote.address.isIPv6
    let lengthMax = isPlain ? .max : max(ownLengthMax, Self.heartbeatLengthMin)
    return [
      .probe(
        OverlayProbe(
          overlay: .fastdp, peer: options.remote,
          frameLength: isShort ? Self.heartbeatLengthMin : min(overlayMTU + 14, lengthMax),
          connectionUID: options.connectionUID))
    ]
  }

  // MARK: Keys

  /// A key is nearly used up.
  mutating func renewKey(now: MeshInstant) -> [OverlayEffect] {
    refusal == nil ? send(exchange?.renew(now: now)) : []
  }

  /// The connection has another key from now on.
  mutating func rebase(
    _ key: SessionKey, generation: UInt8, now: MeshInstant
  ) -> [OverlayEffect] {
    refusal == nil ? send(exchange?.rebase(key, generation: generation, now: now)) : []
  }

  private mutating func takeOffer(
    _ offer: ArraySlice<UInt8>, now: MeshInstant
  ) -> [OverlayEffect]? {
    guard exchange != nil else { return nil }
    guard let answer = exchange?.receiveOffer(offer, now: now) else {
      // Weave gives the overlay up as well.
      guard options.terms?.isRenewable == false, offer.count != KeyOffer.length else { return nil }
      refusal = "the peer offered a key for fastdp of \(offer.count) bytes instead of 64"
      return []
    }
    guard isConfirmed, heartbeatMonitor.beatAt == nil else { return send(answer) }
    return send(answer) + heartbeat(now: now)
  }

  private func send(_ messages: [KeyExchange.Message]?) -> [OverlayEffect] {
    (messages ?? []).effects(.fastdp, index: index)
  }
}
