// SPDX-License-Identifier: Apache-2.0

import Inet
public import Sealing
import Wire

/// Runs all overlays of one connection in parallel and selects the best working one
/// (docs/internals/wire.md).
///
/// The connection is established when an overlay works. It fails when all stop working, or if none
/// works within a minute. A frame stream counts as a working sleeve.
public struct OverlaySelector: Sendable {
  /// The overlay names that we advertise, in order of preference.
  public static let advertised = OverlayKind.allCases.map(\.rawValue)

  @CopyOnWrite private var options: Options
  private var fastdp: FastdpLink?
  private var sleeve: SleeveLink?
  private var invalidControlCount: UInt64 = 0
  /// The links after the last `update`.
  @CopyOnWrite private var reported: Links?

  public let isEncrypted: Bool
  /// The active overlay; nil until one works.
  public private(set) var chosen: OverlayKind?
  /// Why the active overlay was selected.
  public private(set) var reason = ""
  private(set) var stream: FrameStreamUse = .unused
  private var isStarted = false
  private var hasFailed = false
  /// The earliest time at which the standby overlay may become slow again.
  private var slowAt = MeshInstant(nanoseconds: 0)

  /// Sets up the overlays that both ends support. Each is indexed by its position in the common
  /// list; a Weave Net peer must never see a higher index.
  ///
  /// - Throws: `OverlayError` if none is usable, or if `remoteOverlays` is nil (a very old peer).
  public init(
    _ options: Options, ownOverlays: [OverlayKind] = OverlayKind.allCases,
    remoteOverlays: [String]?
  ) throws(OverlayError) {
    guard let remoteOverlays else { throw .notAdvertised }
    isEncrypted = options.key != nil
    _options = CopyOnWrite(wrappedValue: options.withoutKey)
    let own = OverlayKind.allCases.filter(ownOverlays.contains)
    let common = own.filter { remoteOverlays.contains($0.rawValue) }
    if let index = common.firstIndex(of: .fastdp) {
      fastdp = FastdpLink(options, index: UInt8(clamping: index))
    }
    if let index = common.firstIndex(of: .sleeve) {
      sleeve = SleeveLink(options, index: UInt8(clamping: index))
    }
    guard sleeve != nil || fastdp?.refusal == nil && fastdp != nil else {
      if let refusal = fastdp?.refusal { throw .notUsable(refusal) }
      throw .nothingInCommon(ours: own.map(\.rawValue), theirs: remoteOverlays)
    }
  }

  // MARK: State

  public var isEstablished: Bool { chosen != nil }
  /// The active overlay, or the preferred one until one works.
  public var best: OverlayKind { chosen ?? (fastdpLink == nil ? .sleeve : .fastdp) }
  var isRecoveringFromBlackHole: Bool { sleeve?.isRecoveringFromBlackHole == true }
  /// The VXLAN link; nil if not negotiated or disabled.
  public var fastdpLink: MeshForwardingState.Neighbour.Link? { fastdp?.link }
  public var sleeveLink: MeshForwardingState.Neighbour.Link? {
    guard case .open(let bridge) = stream else { return sleeve?.link }
    return sleeve?.link(through: bridge, underlayMTU: options.underlayMTU)
  }

  var sleeveRemote: UnderlaySocketAddress? { sleeve?.remote }

  /// See `Options.rests`.
  var rests: Bool { options.rests }
  var isIdle: Bool { sleeve?.isIdle == true }

  /// The upper 16 bits of our SPIs; nil without encryption.
  var identifierPrefix: UInt16? { options.terms?.identifierPrefix }

  /// The cipher suite of the best overlay; nil without encryption.
  public var suite: CipherSuite? {
    guard let link = best == .fastdp ? fastdpLink : sleeveLink else { return nil }
    return link.security?.suite
  }

  /// The largest inner IP packet on the best overlay.
  var mtu: Int { max(0, ((best == .fastdp ? fastdpLink : sleeveLink)?.frameLengthMax ?? 0) - 14) }

  /// The heartbeats of the working overlay that was heard last; nil if no overlay works.
  var latestHeartbeats: PathEvidence.Heartbeats? {
    let vxlan: PathEvidence.Heartbeats? =
      fastdp?.isWorking == true ? fastdp?.heartbeatMonitor.evidence : nil
    guard let monitor: HeartbeatMonitor = sleeve?.heartbeatMonitor, monitor.isWorking else {
      return vxlan
    }
    let isVXLANLater: Bool = vxlan?.heardAt.map(monitor.evidence.heardAt.isDue) == true
    return isVXLANLater ? vxlan : monitor.evidence
  }

  var lacksUDP: Bool { fastdp?.isWorking != true && sleeve?.heartbeatMonitor.isWorking != true }

  /// Whether ESP, which is an IP protocol of its own, passes a firewall that drops sleeve.
  var hasOnlyESP: Bool {
    isEncrypted && chosen == .fastdp && sleeve?.heartbeatMonitor.isWorking == false
  }

  /// Heartbeats outside the schedule, for a peer that has missed one.
  var extraHeartbeats: [OverlayProbe] {
    if let fastdp, fastdp.isWorking, sleeve?.heartbeatMonitor.isWorking != true {
      // Short heartbeats would sustain a link that drops long frames.
      return Array(repeating: fastdp.heartbeatProbe(isShort: false), count: 2)
    }
    let heartbeat = OverlayProbe(
      overlay: .sleeve, peer: options.remote, frameLength: SleeveControlFrame.heartbeatLength,
      connectionUID: options.connectionUID)
    return sleeve?.heartbeatMonitor.beatAt == nil ? [] : [heartbeat, heartbeat]
  }

  /// The attributes shown by `weft status connections`: `name`, `mtu` and `encrypted`.
  public var attributes: [String: String] {
    var attributes = ["name": best.rawValue, "mtu": String(mtu)]
    if isEncrypted { attributes["encrypted"] = "true" }
    return attributes
  }

  /// Whether the peer's heartbeats on the best overlay are late.
  func isOverdue(at now: MeshInstant) -> Bool {
    guard stream == .unused else { return stream == .reopening }
    let watched: OverlayKind = self[best]?.allowsSlow == true ? best.other : best
    return [.late, .expired].contains(self[watched]?.state(at: now))
  }

  public var counts: Counts {
    var counts = fastdp?.counts ?? Counts()
    if let sleeve { counts.add(sleeve.counts) }
    counts.badControls += invalidControlCount
    return counts
  }

  public var nextDeadline: MeshInstant? {
    guard !hasFailed else { return nil }
    return (fastdp?.nextDeadline).earlier(sleeve?.nextDeadline)
  }

  /// What a session needs after each input.
  struct Summary: Sendable {
    var nextDeadline: MeshInstant?
    var latestHeartbeats: PathEvidence.Heartbeats?
    var stream: FrameStreamUse = .unused
  }

  /// What the data plane needs.
  private struct Links: Equatable {
    var fastdp: MeshForwardingState.Neighbour.Link?
    var sleeve: MeshForwardingState.Neighbour.Link?
    var chosen: OverlayKind?
  }

  // MARK: Inputs

  /// Runs `work` and renews `summary`. `isNew` is true if the data plane needs an update.
  mutating func update(
    at probeIntervals: ProbeIntervals, now: MeshInstant, _ summary: inout Summary,
    _ work: (inout OverlaySelector, MeshInstant) -> [OverlayEffect]
  ) -> (effects: [OverlayEffect], isNew: Bool) {
    setProbeIntervals(probeIntervals)
    if reported == nil { reported = links }
    let effects: [OverlayEffect] = work(&self, now)
    summary = Summary(
      nextDeadline: nextDeadline, latestHeartbeats: latestHeartbeats, stream: stream)
    let current: Links = links
    guard current != reported else { return (effects, false) }
    reported = current
    return (effects, true)
  }

  private var links: Links { Links(fastdp: fastdpLink, sleeve: sleeveLink, chosen: chosen) }

  /// Sets the probe intervals, effective from the next probe.
  mutating func setProbeIntervals(_ probeIntervals: ProbeIntervals) {
    fastdp?.probeIntervals = probeIntervals
    sleeve?.probeIntervals = probeIntervals
    // Encrypted frames may use sleeve even while VXLAN works.
    let mayRest: Bool = probeIntervals.isLargeMesh && !isEncrypted && fastdpLink != nil
    sleeve?.isSpare = mayRest && chosen != .sleeve
  }

  /// Starts the overlays once the connection is in the topology.
  public mutating func confirm(now: MeshInstant) -> [OverlayEffect] {
    guard !hasFailed, !isStarted else { return [] }
    isStarted = true
    let effects = (fastdp?.confirm(now: now) ?? []) + (sleeve?.confirm(now: now) ?? [])
    return effects + choose(now: now)
  }

  /// Handles a heartbeat or probe from the peer.
  public mutating func receive(_ special: OverlayControlFrame, now: MeshInstant) -> [OverlayEffect]
  {
    guard isStarted, !hasFailed, special.peer == options.remote else { return [] }
    let effects =
      switch special.overlay {
      case .fastdp: fastdp?.receive(special, now: now)
      case .sleeve: sleeve?.receive(special, now: now)
      }
    return (effects ?? []) + choose(now: now)
  }

  /// Ignores the datagrams of a frame stream, which say nothing about UDP.
  mutating func recordSleeveTraffic(since time: MeshInstant) {
    if stream == .unused { sleeve?.recordTraffic(at: time) }
  }

  mutating func setIdle(_ isIdle: Bool, now: MeshInstant) -> [OverlayEffect] {
    sleeve?.setIdle(isIdle, now: now)
    return advance(now: now)
  }

  /// Call once a second while long frames use the sleeve link's own route.
  mutating func recordLongFrames(now: MeshInstant) -> [OverlayEffect] {
    sleeve?.recordLongFrames(now: now)
    return advance(now: now)
  }

  /// Call once a second while the load calls for source ports, if the peer answers no surveys.
  mutating func recordLoad(now: MeshInstant) -> [OverlayEffect] {
    (sleeve?.recordLoad(now: now) ?? []) + advance(now: now)
  }

  mutating func doubt(now: MeshInstant) { sleeve?.doubt(now: now) }

  /// Handles an overlay control message. Invalid ones are counted and ignored.
  public mutating func receiveControl(_ payload: [UInt8], now: MeshInstant) -> [OverlayEffect] {
    guard !hasFailed else { return [] }
    var effects: [OverlayEffect]?
    if payload.count >= 2, let kind = options.standby, payload[0] == index(of: kind),
      payload[1] == OverlayControlMessageType.slowHeartbeats
        || payload[1] == OverlayControlMessageType.usualHeartbeats
    {
      self[kind]?.setSendsSlowly(payload[1] == OverlayControlMessageType.slowHeartbeats, now: now)
      effects = []
    } else if payload.count >= 2 {
      switch payload[0] {
      case fastdp?.index: effects = fastdp?.receiveControl(payload.dropFirst(), now: now)
      case sleeve?.index: effects = sleeve?.receiveControl(payload.dropFirst(), now: now)
      default: break
      }
    }
    if effects == nil { invalidControlCount += 1 }
    return (effects ?? []) + choose(now: now)
  }

  /// Handles an ICMP path MTU report.
  public mutating func tooLong(pathMTU: Int, now: MeshInstant) -> [OverlayEffect] {
    guard !hasFailed else { return [] }
    fastdp?.tooLong(pathMTU: pathMTU, now: now)
    defer { sharePathMTU() }
    return sleeve?.tooLong(pathMTU: pathMTU, now: now) ?? []
  }

  /// Applies a new underlay MTU.
  public mutating func underlayChanged(_ mtu: Int, now: MeshInstant) -> [OverlayEffect] {
    guard !hasFailed else { return [] }
    options.underlayMTU = mtu
    fastdp?.underlayChanged(mtu)
    return sleeve?.underlayChanged(mtu, now: now) ?? []
  }

  /// Moves frames to a frame stream, or back to the best overlay.
  mutating func setStream(_ use: FrameStreamUse, now: MeshInstant) -> [OverlayEffect] {
    let isMove: Bool = (use == .unused) != (stream == .unused)
    stream = use
    return hasFailed ? [] : choose(isReasonStale: isMove, now: now)
  }

  /// Applies a new container MTU.
  public mutating func overlayChanged(_ mtu: Int) { fastdp?.overlayChanged(mtu) }

  /// Rekeys an overlay whose key is close to its usage limit.
  public mutating func keyUsed(_ overlay: OverlayKind, now: MeshInstant) -> [OverlayEffect] {
    guard isStarted, !hasFailed else { return [] }
    let effects =
      switch overlay {
      case .fastdp: fastdp?.renewKey(now: now)
      case .sleeve: sleeve?.renewKey(now: now)
      }
    return effects ?? []
  }

  /// Rekeys all overlays from a new session key.
  public mutating func rebase(
    _ key: SessionKey, generation: UInt8, now: MeshInstant
  ) -> [OverlayEffect] {
    guard isStarted, !hasFailed else { return [] }
    return (fastdp?.rebase(key, generation: generation, now: now) ?? [])
      + (sleeve?.rebase(key, generation: generation, now: now) ?? [])
  }

  public mutating func advance(now: MeshInstant) -> [OverlayEffect] {
    guard isStarted, !hasFailed else { return [] }
    var effects: [OverlayEffect] = paceStandby(now: now)
    effects += (fastdp?.advance(now: now) ?? []) + (sleeve?.advance(now: now) ?? [])
    let choice = choose(now: now)
    return hasFailed ? choice : effects + choice
  }
}

extension OverlaySelector {
  private subscript(kind: OverlayKind) -> HeartbeatMonitor? {
    get { kind == .fastdp ? fastdp?.heartbeatMonitor : sleeve?.heartbeatMonitor }
    set {
      guard let monitor: HeartbeatMonitor = newValue else { return }
      if kind == .fastdp {
        fastdp?.heartbeatMonitor = monitor
      } else {
        sleeve?.heartbeatMonitor = monitor
      }
    }
  }

  private func index(of kind: OverlayKind) -> UInt8? {
    kind == .fastdp ? fastdp?.index : sleeve?.index
  }

  /// Lets the peer send few heartbeats on the standby overlay while those of the other overlay are
  /// on time. If they are late, both overlays time out together unless the peer answers.
  private mutating func paceStandby(now: MeshInstant) -> [OverlayEffect] {
    guard let kind: OverlayKind = options.standby, let index: UInt8 = index(of: kind),
      let standby: HeartbeatMonitor = self[kind], let active: HeartbeatMonitor = self[kind.other]
    else { return [] }
    // Frames take ESP while sleeve's MTU is lower.
    let isUnused: Bool = kind == .sleeve || (sleeve?.mtu ?? 0) + 14 >= fastdp?.frameLengthMax ?? 0
    let mayBeSlow: Bool =
      sleeve?.probeIntervals.slowsStandby == true && isUnused && standby.isWorking
      && stream == .unused
      && active.state(at: now) < .late
    guard mayBeSlow != standby.allowsSlow, !mayBeSlow || now >= slowAt else { return [] }
    guard !mayBeSlow else {
      self[kind]?.allowSlow(now: now)
      return [.control([index, OverlayControlMessageType.slowHeartbeats])]
    }
    slowAt = now.advanced(by: HeartbeatMonitor.standbyInterval)
    self[kind]?.expectUsual(by: max(active.expiry ?? now, now.advanced(by: .seconds(3))))
    return [.control([index, OverlayControlMessageType.usualHeartbeats])]
  }

  private mutating func sharePathMTU() {
    if let probed: Int = sleeve?.pathMTU { fastdp?.confirmReport(probedMTU: probed) }
  }

  /// Chooses the best overlay that works.
  private mutating func choose(isReasonStale: Bool = false, now: MeshInstant) -> [OverlayEffect] {
    sharePathMTU()
    let isSpare: Bool = options.rests && sleeve?.heartbeatMonitor.isWorking == true
    fastdp?.setSpare(isSpare, now: now)
    let isFastdpWorking = stream == .unused && fastdp?.isWorking == true
    let isSleeveWorking = stream != .unused || sleeve?.heartbeatMonitor.isWorking == true
    guard let best: OverlayKind = isFastdpWorking ? .fastdp : isSleeveWorking ? .sleeve : nil else {
      return chosen != nil || haveAllTimedOut ? fail() : []
    }
    guard best != chosen || isReasonStale else { return [] }
    let former = chosen
    reason =
      if stream != .unused {
        "over TCP, because UDP does not pass"
      } else if best == .fastdp || fastdp?.isSpare != false {
        "\(best.rawValue) gets through"
      } else { problem(of: .fastdp) }
    chosen = best
    return [.chosen(best, from: former, reason: reason)]
  }

  /// Whether every usable overlay has timed out.
  private var haveAllTimedOut: Bool {
    let isFastdpHopeless =
      fastdp.map { $0.refusal != nil || $0.heartbeatMonitor.state == .expired } ?? true
    return isFastdpHopeless && sleeve?.heartbeatMonitor.state ?? .expired == .expired
  }

  /// Returns a user-facing explanation of why an overlay is down.
  private func problem(of kind: OverlayKind) -> String {
    if kind == .fastdp, let refusal = fastdp?.refusal { return refusal }
    return switch self[kind]?.problem {
    case .unproven, nil: "\(kind.rawValue) is not confirmed in both directions yet"
    case .silence(let time):
      "nothing received over \(kind.rawValue) for \(time.components.seconds) s"
    case .unheard: "the peer receives nothing over \(kind.rawValue)"
    }
  }

  private mutating func fail() -> [OverlayEffect] {
    hasFailed = true
    chosen = nil
    let problems = [
      fastdp == nil ? nil : problem(of: .fastdp), sleeve == nil ? nil : problem(of: .sleeve),
    ].compactMap(\.self)
    let meshPort = options.isOutbound ? options.remoteAddress.port : options.port
    let ports = [sleeve.map { _ in meshPort }, fastdpLink.map { _ in meshPort &+ 1 }]
      .compactMap(\.self).map { String($0) }
    return [
      .failed(
        "\(problems.joined(separator: ", ")): allow UDP between \(options.remoteAddress.address) "
          + "and \(options.localAddress.address) in both directions, "
          + "\(ports.count == 1 ? "port" : "ports") \(ports.joined(separator: " and "))")
    ]
  }
}
