// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Wire

/// What surveys have found out about the UDP route on which frames reach a peer.
public struct LinkFindings: Sendable, Equatable {
  /// Whether lanes may leave from their own source ports.
  public var arePortsOpen: Bool = false
  public var avoidance = SleeveAvoidance()
}

/// What surveys have found out about the treatment of ECN bits.
public struct ECNFindings: Sendable, Equatable {
  /// The peers to which datagrams with ECN bits are known to pass.
  public var passing: Set<PeerName> = []
  /// The peers whose datagrams arrive with false congestion marks.
  public var falselyMarked: Set<PeerName> = []

  public init() {}
}

/// The surveys of one route, and the traffic that pays for them.
struct LinkSurvey: Sendable {
  /// How long rounds outlast the frames, since a connection that loses everything backs off.
  private static let lingering: Duration = .seconds(5)
  /// The interval between the rounds that watch open ports under light traffic.
  private static let watchPause: Duration = .seconds(5)
  /// After this many such rounds without load, the ports are no longer worth their probes.
  private static let watchCountMax: Int = 120

  let target: SurveyTarget
  private(set) var ports: PortSurvey
  private(set) var segmentation = SegmentationSurvey()
  private(set) var ecn = ECNSurvey()
  /// The end of the rounds that follow a load. Afterwards, ports that all work stay open.
  private var portsEnd: MeshInstant?
  /// The rounds since the last load, and the earliest time for the next.
  private var watchCount: Int = 0
  private var watchAt = MeshInstant(nanoseconds: 0)
  private var framesEnd: MeshInstant?
  private var bulkEnd: MeshInstant?

  init(_ target: SurveyTarget) {
    (self.target, ports) = (target, PortSurvey(isOpen: !target.isEncrypted))
  }

  var findings: LinkFindings {
    let avoidance = SleeveAvoidance(
      lanePorts: ports.avoidedLanes, meshPort: ports.avoidsMeshPort,
      segmentation: segmentation.isBroken)
    return LinkFindings(
      arePortsOpen: ports.isOpen && (target.isEncrypted || avoidance.hasPorts), avoidance: avoidance
    )
  }

  var deadline: MeshInstant? {
    ports.deadline.earlier(segmentation.deadline).earlier(ecn.deadline).earlier(portsEnd)
  }

  /// Call once a second for an encrypted link.
  mutating func takeRound(
    hasFrames: Bool, wantsPorts: Bool, isBulk: Bool, budget: Int, now: MeshInstant
  ) -> [SurveyProbe] {
    if hasFrames { framesEnd = now.advanced(by: Self.lingering) }
    if isBulk { bulkEnd = now.advanced(by: Self.lingering) }
    if target.route == nil, wantsPorts || (hasFrames && ports.avoidsMeshPort) {
      portsEnd = now.advanced(by: target.portLifetime)
      watchCount = 0
    }
    guard now < framesEnd ?? now else { return [] }
    let isDue: Bool = portsEnd != nil || (hasFrames && takeWatchTurn(now: now))
    return (isDue ? ports.takeRound(budget: budget) : [])
      + (now < bulkEnd ?? now || segmentation.isSuspect ? segmentation.takeRound() : [])
  }

  /// Returns whether open ports need a round although there is no load.
  private mutating func takeWatchTurn(now: MeshInstant) -> Bool {
    guard ports.isOpen, watchAt <= now else { return false }
    watchAt = now.advanced(by: Self.watchPause)
    watchCount += 1
    if watchCount > Self.watchCountMax { ports.close() }
    return ports.isOpen
  }

  mutating func takeUnencryptedRound(budget: Int) -> [SurveyProbe] {
    ports.takeRound(budget: budget)
  }

  /// Call for each second in which frames were sent.
  mutating func takeECNRound(isLoaded: Bool, now: MeshInstant) -> [SurveyProbe] {
    target.answersECNSurveys ? ecn.takeRound(isLoaded: isLoaded, now: now) : []
  }

  mutating func receive(_ echo: SurveyProbe, now: MeshInstant) {
    if let field: UInt8 = echo.ecn { return ecn.receiveEcho(of: field, now: now) }
    guard echo.subject <= SurveyProbe.meshPort else { return segmentation.receive(echo, now: now) }
    if !target.isEncrypted { portsEnd = now.advanced(by: target.portLifetime) }
    if portsEnd != nil || ports.isOpen { ports.receive(echo, now: now) }
  }

  mutating func advance(budget: Int, now: MeshInstant) -> [SurveyProbe] {
    if portsEnd.isDue(now) {
      portsEnd = nil
      if !target.isEncrypted {
        ports = PortSurvey(isOpen: true)
      } else if !ports.isOpen || findings.avoidance.hasPorts {
        ports.close()
      }
    }
    let trials: [SurveyProbe] = ports.deadline.isDue(now) ? ports.takeTrials(budget: budget) : []
    // A bad port needs frequent rounds to be confirmed or to recover, and an end without them.
    if portsEnd == nil, target.isEncrypted, findings.avoidance.hasPorts {
      portsEnd = now.advanced(by: target.portLifetime)
    }
    return trials + (segmentation.deadline.isDue(now) ? segmentation.takeTrial() : [])
      + (ecn.deadline.isDue(now) ? ecn.takeTrial() : [])
  }
}
