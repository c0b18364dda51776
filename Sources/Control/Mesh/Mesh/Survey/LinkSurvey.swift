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

  let target: SurveyTarget
  private(set) var ports: PortSurvey
  private(set) var segmentation = SegmentationSurvey()
  private(set) var ecn = ECNSurvey()
  private var portsEnd: MeshInstant?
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
    }
    guard now < framesEnd ?? now else { return [] }
    return (portsEnd == nil ? [] : ports.takeRound(budget: budget))
      + (now < bulkEnd ?? now || segmentation.isSuspect ? segmentation.takeRound() : [])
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
    if portsEnd != nil { ports.receive(echo, now: now) }
  }

  mutating func advance(budget: Int, now: MeshInstant) -> [SurveyProbe] {
    if portsEnd.isDue(now) {
      portsEnd = nil
      if target.isEncrypted { ports.close() } else { ports = PortSurvey(isOpen: true) }
    }
    return (ports.deadline.isDue(now) ? ports.takeTrials(budget: budget) : [])
      + (segmentation.deadline.isDue(now) ? segmentation.takeTrial() : [])
      + (ecn.deadline.isDue(now) ? ecn.takeTrial() : [])
  }
}
