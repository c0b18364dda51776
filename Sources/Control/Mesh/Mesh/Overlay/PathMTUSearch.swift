// SPDX-License-Identifier: Apache-2.0

/// Probe-based path MTU discovery for the sleeve link to one neighbour.
///
/// Sizes are inner IP packet lengths. Each candidate is probed up to eight times with DF set, and
/// the peer acknowledges the sizes that arrive. An unverified size is used only until its probes
/// fail. The search repeats every ten minutes to detect increases. The current MTU is also
/// revalidated periodically, as heartbeats are too short to reveal a black hole.
struct PathMTUSearch: Sendable {
  /// The MTU assumed to work on any path until probes fail.
  static let assumed = 552
  /// The smallest path MTU accepted from an ICMP report.
  static let pathMTUMin = 576
  /// The maximum number of probes per candidate size.
  static let tryCountMax = 8
  /// The number of lost probes (310 ms) after which an ICMP report overrides a verified MTU.
  static let doubtCountMax = 5
  /// The number of probes of a reported size that confirm the report sooner, by arriving while the
  /// larger probes before them do not.
  static let confirmationCountMax: Int = 2
  /// The first retry delay, doubled for each further probe.
  static let initialDelay = Duration.milliseconds(10)
  /// The interval between full searches.
  static let pause = Duration.seconds(600)
  /// The first retry delay of a revalidation probe, doubled for each further one.
  static let firstCheckPause = Duration.seconds(1)
  /// The number of consecutive lost revalidation probes that starts a new search.
  static let checkCountMax = 3

  /// The size to avoid, because the peer would mistake it for a fragmentation probe.
  private static let reserved = 59_987

  /// The encapsulation overhead in bytes.
  let overhead: Int
  /// The interval between revalidations of the current MTU.
  var checkPause: Duration = ProbeIntervals().lengthCheck
  /// The inner MTU currently in use.
  private(set) var mtu: Int
  /// The inner MTU being probed; nil outside a search.
  private(set) var candidate: Int?
  /// Whether the search in progress follows a black hole.
  private(set) var isRecovering: Bool = false
  private var searchDeadline: MeshInstant?
  private var blackHole = BlackHoleDetector()
  private var mtuMax: Int
  /// The lower bound of the binary search: the largest inner MTU taken to work.
  private var highestGood = 0
  private var lowestFailedMTU = 0
  /// Likely sizes to probe before the binary search.
  private var likelySizes: [Int] = []
  /// Whether `highestGood` was tested rather than assumed.
  private var isProven = false
  /// Whether no probe has been acknowledged yet, so that `mtu` is a guess.
  private var isGuessing: Bool = true
  private var candidateProbeCount = 0
  /// When the next periodic search is due; nil during a search.
  private var nextSearch: MeshInstant?
  /// The number of unacknowledged revalidation probes.
  private var checkCount = 0
  /// An ICMP-reported size under verification, and the verified MTU that it contradicts.
  private var claim: (length: Int, doubted: Int)?
  /// The number of acknowledged probes of the claimed size.
  private var confirmationCount: Int = 0

  init(underlayMTU: Int, overhead: Int) {
    self.overhead = overhead
    mtuMax = max(0, min(underlayMTU, 65_535) - overhead)
    mtu = mtuMax
  }

  /// The largest unfragmented UDP payload, assuming an IPv4 underlay.
  var datagramLengthMax: Int { max(0, mtu + overhead - 28) }

  /// A reported size that is not confirmed yet. Probe it after each retry of the current MTU.
  var unconfirmedClaim: Int? {
    claim.flatMap { $0.doubted == candidate && $0.length < mtu ? $0.length : nil }
  }

  /// The sizes to probe after each one that `advance` returns.
  var accompanyingLengths: [Int] { unconfirmedClaim.map { [$0] } ?? blackHole.shorterLengths }

  var nextDeadline: MeshInstant? { blackHole.deadline ?? searchDeadline }

  /// Whether a search or a check for a black hole is in progress.
  var isProbing: Bool { candidate != nil || blackHole.deadline != nil }

  /// Whether no probe is waiting for an acknowledgement.
  var isResting: Bool { !isProbing && checkCount == 0 }

  private var floor: Int { min(mtuMax, max(0, Self.pathMTUMin - overhead)) }

  // MARK: Inputs

  /// Starts a search at the underlay MTU. Like the other inputs, returns the size to probe, if any.
  mutating func begin(now: MeshInstant) -> Int? {
    let known = mtu
    highestGood = min(Self.assumed, mtuMax)
    lowestFailedMTU = mtuMax + 1
    isProven = false
    // On an unchanged path the known size still works and one byte more fails.
    likelySizes = known < mtuMax ? [mtuMax, known, known + 1] : [mtuMax]
    // After failed revalidation, probe the current size first to abandon it quickly.
    if checkCount >= Self.checkCountMax, known < mtuMax {
      likelySizes = [known, mtuMax, known + 1]
    }
    checkCount = 0
    nextSearch = nil
    claim = nil
    return testNext(now: now)
  }

  /// Call while long frames use the path. May make a probe due.
  mutating func recordTraffic(now: MeshInstant) {
    guard isProven, candidate == nil, nextSearch != nil else { return }
    let common: [Int] = BlackHoleDetector.commonPathMTUs.map { $0 - overhead }.filter { $0 < mtu }
    blackHole.begin(shorterLengths: common + [floor], now: now)
  }

  /// Brings the next periodic search forward.
  mutating func search(by time: MeshInstant) {
    guard candidate == nil, nextSearch != nil else { return }
    (nextSearch, searchDeadline) = (nextSearch.earlier(time), searchDeadline.earlier(time))
  }

  mutating func stop() {
    blackHole.end()
    candidate = nil
    searchDeadline = nil
    nextSearch = nil
    checkCount = 0
    claim = nil
  }

  /// Applies a new underlay MTU. An active link raises its MTU only after a successful probe.
  mutating func underlayChanged(_ underlayMTU: Int, isUsed: Bool) {
    mtuMax = max(0, min(underlayMTU, 65_535) - overhead)
    mtu = isUsed ? min(mtu, mtuMax) : mtuMax
    stop()
  }

  /// Handles an ICMP path MTU report. As it may be spoofed, a verified MTU stays in use until new
  /// probes fail.
  mutating func tooLong(pathMTU: Int, now: MeshInstant) -> Int? {
    guard pathMTU >= Self.pathMTUMin else { return nil }
    let length = pathMTU - overhead
    guard length <= mtuMax else { return nil }
    if let candidate, length >= candidate { return nil }
    if candidate == nil, length >= mtu { return nil }
    // Each verification probe triggers the same report again.
    if let claim, claim.doubted == candidate { return nil }
    if isProven, candidate == nil { return doubt(because: length, now: now) }
    if isProven, length == highestGood {
      // The report concerns the candidate and confirms the verified size as the maximum.
      lowestFailedMTU = length + 1
      return testNext(now: now)
    }
    let doubted = mtu
    mtu = min(mtu, length)
    narrow(to: length, from: doubted)
    likelySizes = [length, lowestFailedMTU - 1, length + 1]
    return testNext(now: now)
  }

  private mutating func doubt(because length: Int, now: MeshInstant) -> Int? {
    let doubted = mtu
    (claim, confirmationCount) = ((length, doubted), 0)
    narrow(to: length, from: doubted)
    likelySizes = [doubted, length, length + 1]
    return testNext(now: now)
  }

  /// Resets the search bounds after an ICMP report.
  private mutating func narrow(to length: Int, from doubted: Int) {
    highestGood = min(Self.assumed, length)
    lowestFailedMTU = max(doubted, length) + 1
    isProven = false
  }

  /// Handles the peer's acknowledgement of a probe.
  mutating func verified(_ length: Int, now: MeshInstant) -> Int? {
    guard let candidate else {
      if length == mtu { blackHole.end() } else { blackHole.recordArrival(of: length) }
      if length == mtu, isProven, nextSearch != nil { awaitCheck(now: now) }
      return nil
    }
    if length == unconfirmedClaim {
      confirmationCount += 1
      if confirmationCount >= Self.confirmationCountMax { mtu = length }
    }
    guard length == candidate else { return nil }
    highestGood = candidate
    isProven = true
    isGuessing = false
    mtu = max(mtu, candidate)
    return testNext(now: now)
  }

  /// Runs the timer and returns the size to probe, if any.
  ///
  /// `isAnswering` means that the peer acknowledges other probes. A guessed MTU is then lowered
  /// early, though not ruled out, because small frames batched into oversized datagrams are lost
  /// too.
  mutating func advance(now: MeshInstant, isAnswering: Bool = false) -> Int? {
    guard nextDeadline.isDue(now) else { return nil }
    if blackHole.deadline != nil {
      switch blackHole.step(now: now) {
      case .probe: return mtu
      case .found(let length): return recover(from: length, now: now)
      case .inconclusive: guard searchDeadline.isDue(now) else { return nil }
      }
    }
    guard let candidate else { return check(now: now) }
    if let claim, claim.doubted == candidate, candidateProbeCount >= Self.doubtCountMax {
      mtu = min(mtu, claim.length)
    }
    if isGuessing, isAnswering, mtu > highestGood, candidateProbeCount >= Self.doubtCountMax {
      mtu = highestGood
      return testNext(now: now)
    }
    guard candidateProbeCount >= Self.tryCountMax else { return test(candidate, now: now) }
    lowestFailedMTU = candidate
    if candidate <= highestGood {
      guard highestGood > floor else { return giveUp(now: now) }
      highestGood = floor
    }
    if mtu >= lowestFailedMTU { mtu = highestGood }
    return testNext(now: now)
  }

  // MARK: Candidates

  private mutating func testNext(now: MeshInstant) -> Int? {
    while !likelySizes.isEmpty {
      let length = likelySizes.removeFirst()
      if length > highestGood || (length == highestGood && !isProven), length < lowestFailedMTU {
        return begin(testing: length, now: now)
      }
    }
    if highestGood + 1 < lowestFailedMTU {
      return begin(testing: (highestGood + lowestFailedMTU) / 2, now: now)
    }
    return finish(now: now)
  }

  /// Ends a converged search, probing the result first if it is unverified.
  private mutating func finish(now: MeshInstant) -> Int? {
    guard isProven else { return begin(testing: highestGood, now: now) }
    mtu = highestGood
    rest(now: now)
    return nil
  }

  /// Falls back to the assumed MTU after probes of every size were lost.
  private mutating func giveUp(now: MeshInstant) -> Int? {
    mtu = min(Self.assumed, mtuMax)
    rest(now: now)
    return nil
  }

  private mutating func rest(now: MeshInstant) {
    isRecovering = false
    candidate = nil
    claim = nil
    nextSearch = now.advanced(by: Self.pause)
    searchDeadline = nextSearch
    if isProven { awaitCheck(now: now) }
  }

  // MARK: Revalidation

  /// Schedules the next revalidation of the current MTU.
  private mutating func awaitCheck(now: MeshInstant) {
    checkCount = 0
    searchDeadline = [nextSearch, now.advanced(by: checkPause)].compactMap(\.self).min()
  }

  /// Lowers the MTU to a size that is known to pass, and searches upwards. The former size comes
  /// first, in case its probes were lost by chance.
  private mutating func recover(from length: Int, now: MeshInstant) -> Int? {
    (likelySizes, lowestFailedMTU) = ([mtu, length + 1], mtu + 1)
    (mtu, highestGood, checkCount, nextSearch, isRecovering) = (length, length, 0, nil, true)
    return testNext(now: now)
  }

  /// Revalidates the current MTU, or starts a search if one is due.
  private mutating func check(now: MeshInstant) -> Int? {
    guard isProven, checkCount < Self.checkCountMax, !nextSearch.isDue(now) else {
      return begin(now: now)
    }
    searchDeadline = now.advanced(by: Self.firstCheckPause * (1 << checkCount))
    checkCount += 1
    return mtu
  }

  // MARK: Probes

  private mutating func begin(testing length: Int, now: MeshInstant) -> Int? {
    var length = length
    if length == Self.reserved {
      length -= 1
      guard length > highestGood || !isProven else {
        lowestFailedMTU = Self.reserved
        return testNext(now: now)
      }
    }
    blackHole.end()
    candidate = length
    candidateProbeCount = 0
    return test(length, now: now)
  }

  private mutating func test(_ length: Int, now: MeshInstant) -> Int {
    searchDeadline = now.advanced(by: Self.initialDelay * (1 << candidateProbeCount))
    candidateProbeCount += 1
    return length
  }
}
