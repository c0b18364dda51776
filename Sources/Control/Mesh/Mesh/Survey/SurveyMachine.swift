// SPDX-License-Identifier: Apache-2.0

import Inet
import Wire

/// Finds the faults that heartbeats and pings do not meet: source ports that lead to a bad path,
/// broken UDP GSO, and mistreated ECN bits (docs/internals/wire.md). Sends nothing without traffic.
struct SurveyMachine: Sendable {
  private(set) var links: [PeerName: LinkSurvey] = [:]
  /// Omits the links about which nothing is known.
  private(set) var findings: [PeerName: LinkFindings] = [:]
  /// The peers to which datagrams with ECN bits are known to pass.
  private var peersWithECN: Set<PeerName> = []
  private(set) var falseMarks = FalseMarkDetector()
  private var deadlines = Deadlines<PeerName>()
  private var responders: [PeerName: SurveyResponder] = [:]
  private var underlay = UnderlayActivity()
  /// Counts the rounds of unencrypted links, which take turns.
  private var turn: Int = 0

  var deadline: MeshInstant? { deadlines.earliest }

  var ecnFindings: ECNFindings {
    var found = ECNFindings()
    found.passing = peersWithECN
    found.falselyMarked = falseMarks.peers
    return found
  }

  /// The probes that one link may send at once, so that heartbeats keep room.
  private var budget: Int { min(128, max(8, 512 / max(1, deadlines.count))) }

  // MARK: Traffic

  /// Call once a second, after the tables of paths have taken their counts.
  mutating func recordTraffic(_ paths: PathMachine, _ mesh: MeshView, _ context: inout MeshContext)
  {
    forgetOutdated(paths, mesh)
    for name in paths.activePeers.union(links.keys).sorted() {
      guard let table: PathTable = paths.tables[name] else { continue }
      let isUsed: Bool = table.choice.route != nil
      // The session's route may have failed only for the mesh port.
      let hasFailed: Bool = table.prober[table.prober.sessionRoute]?.monitor.state.isWorking != true
      guard isUsed || (hasFailed && !mesh.options.forcesTCP) else { continue }
      guard let target = paths.surveyTarget(of: name, mesh), target.isEncrypted else { continue }
      let activity: PathActivity = table.activity
      let workerCount: Int? = mesh.peering(with: name)?.features.workerCount
      update(name, target, &context) { link, budget in
        let probes: [SurveyProbe] = link.takeRound(
          hasFrames: activity.hasFrames,
          wantsPorts: activity.wantsPorts(remoteWorkerCount: workerCount),
          isBulk: isUsed && activity.isLongBulk, budget: budget, now: mesh.now)
        guard isUsed, activity.hasFrames else { return probes }
        return probes + link.takeECNRound(isLoaded: activity.sendsLoad, now: mesh.now)
      }
    }
  }

  mutating func recordUnderlayTraffic(
    _ counts: PeerPacketCounts, _ paths: PathMachine, _ mesh: MeshView, _ context: inout MeshContext
  ) {
    forgetOutdated(paths, mesh)
    let names: [PeerName] = mesh.forwarding.neighbours.filter(\.isSurveyedUnencrypted).map(\.name)
    for _ in 0..<underlay.record(counts, linkCount: names.count) {
      turn += 1
      let name: PeerName = names[turn % names.count]
      guard let target: SurveyTarget = paths.surveyTarget(of: name, mesh) else { continue }
      update(name, target, &context) { link, budget in
        link.takeUnencryptedRound(budget: budget) + link.takeECNRound(isLoaded: true, now: mesh.now)
      }
    }
  }

  /// Drops what is known about routes that frames no longer take.
  mutating func forgetOutdated(_ paths: PathMachine, _ mesh: MeshView) {
    for (name, link) in links where paths.surveyTarget(of: name, mesh) != link.target {
      (links[name], findings[name], deadlines[name]) = (nil, nil, nil)
      peersWithECN.remove(name)
    }
    func isGone(_ name: PeerName) -> Bool {
      mesh.sessionOfPeer[name] == nil && paths.tables[name] == nil
    }
    for name in responders.keys where isGone(name) { responders[name] = nil }
    for name in falseMarks.peers where isGone(name) { falseMarks.forget(name) }
  }

  mutating func advance(_ context: inout MeshContext) {
    let now: MeshInstant = context.now
    for name in deadlines.due(at: now) {
      guard let target: SurveyTarget = links[name]?.target else { continue }
      update(name, target, &context) { $0.advance(budget: $1, now: now) }
    }
  }

  private mutating func update(
    _ name: PeerName, _ target: SurveyTarget, _ context: inout MeshContext,
    _ work: (inout LinkSurvey, _ budget: Int) -> [SurveyProbe]
  ) {
    var link: LinkSurvey = links.removeValue(forKey: name) ?? LinkSurvey(target)
    for probe in work(&link, budget) { context.probes += target.datagrams(of: probe, to: name) }
    let found: LinkFindings = link.findings
    Self.log(found.avoidance, after: findings[name]?.avoidance, of: name, &context)
    (links[name], deadlines[name]) = (link, link.deadline)
    if peersWithECN.contains(name) != (link.ecn.state == .passes) {
      peersWithECN.formSymmetricDifference([name])
    }
    if found != findings[name] ?? LinkFindings() {
      findings[name] = found == LinkFindings() ? nil : found
    }
  }

  // MARK: Control frames

  /// Call for every control frame that is sent. Moves it off a mesh port that is avoided.
  mutating func prepare(_ probe: OverlayProbe) -> OverlayProbe {
    underlay.sent.probeCount &+= 1
    guard let avoidance: SleeveAvoidance = findings[probe.peer]?.avoidance, avoidance.meshPort,
      probe.overlay == .sleeve, probe.route == nil, probe.lane == nil, !probe.testsMeshPort
    else { return probe }
    var moved: OverlayProbe = probe
    moved.lane = UInt8((~avoidance.lanePorts).trailingZeroBitCount)
    return moved
  }

  /// Call for every control frame that arrives. Returns the frame if the other machines need it,
  /// with the peer's mesh port in place of a lane's port, at which nothing is received.
  mutating func receive(
    _ frame: OverlayControlFrame, _ paths: PathMachine, _ mesh: MeshView,
    _ context: inout MeshContext
  ) -> OverlayControlFrame? {
    underlay.received.probeCount &+= 1
    guard frame.overlay == .sleeve else { return frame }
    let name: PeerName = frame.peer
    falseMarks.record(frame, now: mesh.now)
    switch frame.content {
    case .lengthTest
    where (SegmentationPadding.batchedLength...SegmentationPadding.singleLength)
      .contains(frame.frameLength) && paths.surveyTarget(of: name, mesh) != nil:
      responders[name, default: .init()].receivePadding(length: frame.frameLength, now: mesh.now)
      return nil
    case .heartbeat(let bits, _):
      // The lost probes of a known fault would look like a policer's work.
      if PathProbe(bits: bits)?.kind == .framesLost,
        findings[name]?.avoidance ?? SleeveAvoidance() != SleeveAvoidance()
      {
        return nil
      }
      guard let probe = SurveyProbe(bits: bits), bits != mesh.peering(with: name)?.uid,
        let target: SurveyTarget = paths.surveyTarget(of: name, mesh),
        bits == probe.bits(token: target.token ?? 0)
      else { break }
      receive(probe, in: frame, target, &context)
      return nil
    default: break
    }
    guard let responder: SurveyResponder = responders[name],
      let target: SurveyTarget = mesh.sessionSurveyTarget(of: name), frame.source != target.remote,
      frame.source.address == target.remote.address,
      responder.isLaneSource(frame.source, within: target.portLifetime * 2, now: mesh.now)
    else { return frame }
    var moved: OverlayControlFrame = frame
    moved.source = target.remote
    return moved
  }

  private mutating func receive(
    _ probe: SurveyProbe, in frame: OverlayControlFrame, _ target: SurveyTarget,
    _ context: inout MeshContext
  ) {
    let (name, now): (PeerName, MeshInstant) = (frame.peer, context.now)
    guard !probe.isEcho else {
      guard links[name]?.target == target else { return }
      return update(name, target, &context) { link, _ in
        link.receive(probe, now: now)
        return []
      }
    }
    // This host ignores the peer's marks, so the peer must not invite any.
    if probe.ecn ?? 0 != 0, falseMarks.peers.contains(name) { return }
    // A busy host probes all of its unencrypted neighbours, and an idle one stays silent.
    guard responders[name, default: .init()].receive(probe, from: frame.source, now: now),
      target.isEncrypted || underlay.isActive
    else { return }
    var echo: SurveyProbe = probe
    echo.isEcho = true
    context.probes += target.datagrams(of: echo, to: name)
  }
}
