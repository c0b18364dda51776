// SPDX-License-Identifier: Apache-2.0

/// Finds the source ports whose datagrams do not reach a peer, as on one bad path among several.
///
/// A port that misses an echo is a suspect. Each further probe of it is followed at once by a
/// control from a port that works, and counts as a miss only if the control is echoed. Loss that
/// hits all ports alike, at whatever rate, therefore causes n misses in a row with a probability
/// below 2⁻ⁿ. Only echoes start such trials, so an outage costs and changes nothing.
struct PortSurvey: Sendable {
  private struct Port {
    enum State { case unknown, working, avoided }

    var state: State
    /// Whether no echo has come since the last probe.
    var isAwaited: Bool = false
    var missCount: Int = 0
    /// While the port is avoided: its echoes in a row, and the rounds since the last one.
    var echoCount: Int = 0
    var silentRounds: Int = 0

    var isSuspect: Bool { isAwaited && state != .avoided }
    var isAnswering: Bool { !isAwaited && state == .working }
  }

  /// The lanes that a round probes, in turn.
  static let roundLength: Int = 12
  private static let lanes: Range<Int> = 0..<Int(SurveyProbe.meshPort)
  private static let missCountMax: Int = 16
  /// The misses of one port after which all are probed, since a path serves several.
  private static let alarmMissCount: Int = 4
  private static let recoveryEchoCount: Int = 3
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
    ports = Array(repeating: Port(state: isOpen ? .working : .unknown), count: Self.lanes.count + 1)
  }

  /// One bit for each lane.
  var avoidedLanes: UInt64 {
    isOpen ? Self.lanes.reduce(0) { ports[$1].state == .avoided ? $0 | 1 << $1 : $0 } : 0
  }

  var avoidsMeshPort: Bool { isOpen && ports.last?.state == .avoided }

  /// The number of avoided ports that are silent even without traffic.
  var deadCount: Int {
    ports.count { isOpen && $0.state == .avoided && $0.silentRounds >= Self.confirmationRounds }
  }

  var deadline: MeshInstant? {
    sweepCount > 0 || ports.contains(where: \.isSuspect) ? trialsAt : nil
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
      for index in ports.indices where ports[index].state == .working {
        (ports[index].isAwaited, ports[index].missCount) = (false, 0)
      }
    }
    if sweepCount == 0, !hasWorkingLane, !beginOpening() { return [] }
    (controls, trialsAt, isSilent) = ([], nil, true)
    var subjects: Set<Int> = [Int(SurveyProbe.meshPort)]
    for index in ports.indices where ports[index].state == .avoided {
      if ports[index].isAwaited {
        ports[index].echoCount = 0
        ports[index].silentRounds += 1
      }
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
    let suspects: [Int] = ports.indices.filter { ports[$0].isSuspect }
    if !isAlarmed, suspects.contains(where: { ports[$0].missCount >= Self.alarmMissCount }) {
      isAlarmed = true
      if isOpen { sweepCount = Self.lanes.count }
    }
    var probes: [SurveyProbe] = takeLanes(count: min(sweepCount, budget)).map { probe($0) }
    guard hasWorkingLane, !controls.isEmpty else { return probes }
    for suspect in suspects {
      let count: Int = isAlarmed || ports[suspect].missCount > 0 ? 6 : 2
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

  private var hasWorkingLane: Bool { ports[Self.lanes].contains { $0.state == .working } }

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
    ports[index].isAwaited = true
    return SurveyProbe(subject: UInt8(index), replyPort: replyPort ?? UInt8(index))
  }

  // MARK: Judging

  mutating func receive(_ echo: SurveyProbe, now: MeshInstant) {
    let index = Int(echo.subject)
    if ports[index].isAwaited { ports[index].echoCount += 1 }
    (ports[index].isAwaited, ports[index].silentRounds) = (false, 0)
    if ports[index].state != .avoided || ports[index].echoCount >= Self.recoveryEchoCount {
      ports[index] = Port(state: .working)
      if !controls.contains(echo.subject) { controls.append(echo.subject) }
    }
    if let suspect: UInt8 = echo.suspect, ports[Int(suspect)].isSuspect {
      ports[Int(suspect)].missCount += 1
    }
    if replyPort == nil || echo.replyPort == SurveyProbe.meshPort { replyPort = echo.replyPort }
    (isSilent, trialsAt) = (false, trialsAt ?? now.advanced(by: Self.patience))
    openIfJudged()
  }

  private mutating func judge() {
    let missCount: Int = ports.reduce(0) { $0 + $1.missCount }
    // A firewall that admits only the mesh port needs no trials of each lane.
    if missCount >= Self.missCountMax, !ports[Self.lanes].contains(where: \.isAnswering) {
      return close()
    }
    for index in ports.indices where ports[index].missCount >= Self.missCountMax {
      ports[index] = Port(state: .avoided)
    }
    if sweepCount == 0, ports.allSatisfy({ $0.missCount == 0 }) { isAlarmed = false }
    openIfJudged()
  }

  private mutating func openIfJudged() {
    guard !isOpen, ports.allSatisfy({ $0.state != .unknown }) else { return }
    (isOpen, opening) = (true, (0, 0))
  }
}
