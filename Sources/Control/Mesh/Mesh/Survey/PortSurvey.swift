// SPDX-License-Identifier: Apache-2.0

/// Finds the source ports whose datagrams do not reach a peer, as on one bad path among several.
///
/// Each port has a `ControlledTrial`, whose controls come from ports that work. Only echoes start
/// such trials, so an outage costs and changes nothing.
struct PortSurvey: Sendable {
  private struct Port {
    var trial: ControlledTrial
    /// While the port is avoided: the rounds since its last echo.
    var silentRounds: Int = 0

    var isWorking: Bool { trial.verdict == .passes }
    var isAvoided: Bool { trial.verdict == .fails }
  }

  /// The lanes that a round probes, in turn.
  static let roundLength: Int = 12
  private static let lanes: Range<Int> = 0..<Int(SurveyProbe.meshPort)
  private static let thresholds = ControlledTrial.Thresholds(missCount: 16, recoveryCount: 3)
  /// The misses of one port after which all are probed, since a path serves several.
  private static let alarmMissCount: Int = 4
  /// The rounds that an avoided port must stay silent to be reported. A port whose own flow had
  /// filled a fair queue answers again by then.
  private static let confirmationRounds: Int = 2
  /// How much longer than the first echo the others may take.
  private static let patience: Duration = .milliseconds(250)
  /// The rounds between attempts while no lane's port passes.
  private static let openingPauses: [Int] = [0, 10, 100, 600]

  /// Whether every lane's port has been judged, and some work.
  private(set) var isOpen: Bool
  /// By `SurveyProbe.subject`.
  private var ports: [Port]
  private var nextLane: Int = 0
  /// The lanes that are still to be probed outside of the rounds.
  private var sweepCount: Int = 0
  private var isAlarmed: Bool = false
  private var opening: (attemptCount: Int, pause: Int) = (0, 0)
  /// The working ports that have been echoed since probes were last sent.
  private var controls: [UInt8] = []
  private var trialsAt: MeshInstant?
  /// Whether no echo has come since the last round.
  private var isSilent: Bool = false
  /// Nil after a silent round, since the way back may be the bad one. Each probe then asks for
  /// the peer's port of the same number.
  private var replyPort: UInt8? = SurveyProbe.meshPort

  /// If `isOpen`, all ports count as working until they fail.
  init(isOpen: Bool) {
    self.isOpen = isOpen
    let trial = ControlledTrial(Self.thresholds, verdict: isOpen ? .passes : .unknown)
    ports = Array(repeating: Port(trial: trial), count: Self.lanes.count + 1)
  }

  /// One bit for each lane.
  var avoidedLanes: UInt64 {
    isOpen ? Self.lanes.reduce(0) { ports[$1].isAvoided ? $0 | 1 << $1 : $0 } : 0
  }

  var avoidsMeshPort: Bool { isOpen && ports.last?.isAvoided == true }

  /// The number of avoided ports that are silent even without traffic.
  var deadCount: Int {
    ports.count { isOpen && $0.isAvoided && $0.silentRounds >= Self.confirmationRounds }
  }

  var deadline: MeshInstant? {
    sweepCount > 0 || ports.contains(where: \.trial.isSuspect) ? trialsAt : nil
  }

  /// Forgets everything but the backoff.
  mutating func close() {
    let opening: (attemptCount: Int, pause: Int) = opening
    self = PortSurvey(isOpen: false)
    self.opening = opening
  }

  // MARK: Sending

  /// Call about once a second under traffic. `budget` is roughly the most probes to send at once.
  mutating func takeRound(budget: Int) -> [SurveyProbe] {
    if isSilent {
      replyPort = nil
      for index in ports.indices where ports[index].isWorking {
        ports[index].trial.abandon()
      }
    }
    if sweepCount == 0, !hasWorkingLane, !beginOpening() { return [] }
    (controls, trialsAt, isSilent) = ([], nil, true)
    var subjects: Set<Int> = [Int(SurveyProbe.meshPort)]
    for index in ports.indices where ports[index].isAvoided {
      if ports[index].trial.isAwaited { ports[index].silentRounds += 1 }
      if ports[index].silentRounds < Self.confirmationRounds { subjects.insert(index) }
    }
    let usual: Int = min(Self.roundLength, budget / 2)
    subjects.formUnion(takeLanes(count: max(usual, min(sweepCount, budget))))
    return subjects.sorted(by: >).map { probe($0) }
  }

  /// Judges the suspects, and returns their next trials. Call at `deadline`.
  mutating func takeTrials(budget: Int) -> [SurveyProbe] {
    defer { (controls, trialsAt) = ([], nil) }
    judge()
    let suspects: [Int] = ports.indices.filter { ports[$0].trial.isSuspect }
    if !isAlarmed, suspects.contains(where: { ports[$0].trial.missCount >= Self.alarmMissCount }) {
      isAlarmed = true
      if isOpen { sweepCount = Self.lanes.count }
    }
    var probes: [SurveyProbe] = takeLanes(count: min(sweepCount, budget)).map { probe($0) }
    guard hasWorkingLane, !controls.isEmpty else { return probes }
    for suspect in suspects {
      let count: Int = isAlarmed || ports[suspect].trial.missCount > 0 ? 6 : 2
      for trial in 0..<count where probes.count < budget {
        let port: UInt8 = controls[(suspect + trial) % controls.count]
        var control = SurveyProbe(subject: port, replyPort: replyPort ?? port)
        // An uneven rhythm, so that the loss of every other datagram does not single out a port.
        if trial % 2 == 1 { probes.append(control) }
        control.suspect = UInt8(suspect)
        probes += [probe(suspect), control]
      }
    }
    return probes
  }

  private var hasWorkingLane: Bool { ports[Self.lanes].contains { $0.isWorking } }

  /// Returns false while backing off.
  private mutating func beginOpening() -> Bool {
    guard opening.pause == 0 else {
      opening.pause -= 1
      return false
    }
    let pause: Int = Self.openingPauses[min(opening.attemptCount, Self.openingPauses.count - 1)]
    (opening, sweepCount) = ((opening.attemptCount + 1, pause), Self.lanes.count)
    return true
  }

  private mutating func takeLanes(count: Int) -> [Int] {
    let lanes: [Int] = (0..<count).map { (nextLane + $0) % Self.lanes.count }
    (nextLane, sweepCount) = ((nextLane + count) % Self.lanes.count, max(0, sweepCount - count))
    return lanes
  }

  private mutating func probe(_ index: Int) -> SurveyProbe {
    ports[index].trial.recordProbe()
    return SurveyProbe(subject: UInt8(index), replyPort: replyPort ?? UInt8(index))
  }

  // MARK: Judging

  mutating func receive(_ echo: SurveyProbe, now: MeshInstant) {
    let index = Int(echo.subject)
    ports[index].trial.recordAnswer()
    ports[index].silentRounds = 0
    if ports[index].isWorking, !controls.contains(echo.subject) { controls.append(echo.subject) }
    if let suspect: UInt8 = echo.suspect { ports[Int(suspect)].trial.recordControl() }
    if replyPort == nil || echo.replyPort == SurveyProbe.meshPort { replyPort = echo.replyPort }
    (isSilent, trialsAt) = (false, trialsAt ?? now.advanced(by: Self.patience))
    openIfJudged()
  }

  private mutating func judge() {
    let missCount: Int = ports.reduce(0) { $0 + $1.trial.missCount }
    // A firewall that admits only the mesh port needs no trials of each lane.
    let isAnswering: Bool = ports[Self.lanes].contains { $0.isWorking && !$0.trial.isAwaited }
    if missCount >= Self.thresholds.missCount, !isAnswering { return close() }
    for index in ports.indices { ports[index].trial.judge() }
    if sweepCount == 0, ports.allSatisfy({ $0.trial.missCount == 0 }) { isAlarmed = false }
    openIfJudged()
  }

  private mutating func openIfJudged() {
    guard !isOpen, ports.allSatisfy({ $0.trial.verdict != .unknown }) else { return }
    (isOpen, opening) = (true, (0, 0))
  }
}
