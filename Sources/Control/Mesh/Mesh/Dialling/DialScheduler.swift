// SPDX-License-Identifier: Apache-2.0

import Inet

/// Decides which configured and discovered peer addresses to dial, and when to retry.
struct DialScheduler: Sendable {
  /// The parts of the current mesh state that affect dialling.
  struct MeshState: Sendable {
    var connected: [PeerName: SessionIdentifier] = [:]
    /// The source addresses of current inbound connections.
    var inboundHosts: Set<UnderlayAddress> = []
    /// Peer addresses learned from the topology.
    var discovered: Set<UnderlaySocketAddress> = []
    /// The host's address family if it is single-stack.
    var onlyFamily: AddressFamily?
    /// How many more connections the limit allows.
    var room = Int.max
    /// Set if there is no room, but a connection could be given up: the peers that have a route.
    /// The other targets are still dialled, one at a time, so that the parts of a mesh rejoin.
    var routed: Set<PeerName>?
    /// Limits the dials of discovered addresses; nil in a small mesh.
    var pacer: DiscoveryPacer?
    /// Our address in a large mesh. Higher ones are dialled first, so that dials seldom cross.
    var localAddress: UnderlayAddress?

    /// Whether this host has an address of the same family.
    func canReach(_ remote: UnderlaySocketAddress) -> Bool {
      onlyFamily.map { $0 == remote.address.family } ?? true
    }
  }

  /// The dialling state of one remote address.
  struct Candidate: Sendable {
    enum Phase: Sendable, Equatable {
      /// Waiting for the next attempt; nil means no retry.
      case waiting(until: MeshInstant?)
      /// The TCP connect or the handshake is in progress.
      case dialing(SessionIdentifier)
      case connected(SessionIdentifier)
    }

    var phase: Phase
    /// When the last attempt was due.
    var scheduledAt: MeshInstant
    /// The backoff after the next failure, before jitter.
    var interval = Backoff.first
    /// The error of the last attempt, if it failed.
    var problem: String?
    /// The peer last seen at this address.
    var peer: PeerName?
    /// The UID of the last established connection to this address.
    var endedConnection: UInt64?
    /// Whether the address was configured rather than discovered.
    var isUserMade: Bool
    /// Enables fast redialling after the peer closes an established connection, as on a restart.
    var fastConvergence = FastConvergenceWindow()
    /// When to abandon the TCP connect of a fast retry; nil leaves the timeout to the transport.
    var connectDeadline: MeshInstant?

    /// Whether a dial at `time` bypasses the pacer: the address is configured, or its peer may be
    /// restarting.
    func isUrgent(at time: MeshInstant) -> Bool {
      isUserMade || fastConvergence.pause(parts: 1, now: time) != nil
    }
  }

  /// The maximum number of discovered addresses tracked.
  static let discoveredCountMax = 1024
  /// The maximum number of concurrent connection attempts.
  static let dialingCountMax = 64
  /// The timeouts of fast retries. After the upper bound the kernel repeats a SYN (RFC 6298).
  private static let connectTimeouts: Range<Duration> = .milliseconds(100)..<Duration.seconds(1)

  /// The port for configured peer addresses that specify none.
  private let port: UInt16
  /// The configured peer addresses and hostnames, in the user's order.
  private(set) var targets: [ConfiguredDialTarget] = []
  /// The state of every configured or discovered address.
  private(set) var candidates: [UnderlaySocketAddress: Candidate] = [:]
  /// The addresses at which the last session reached this daemon itself.
  var ownAddresses: Set<UnderlaySocketAddress> = []

  var nat64: [NAT64Prefix] = []

  init(port: UInt16) { self.port = port }

  // MARK: Configured targets

  /// Adds or replaces targets and schedules them for immediate dialling.
  mutating func connect(_ new: [ConfiguredDialTarget], isReplacing: Bool, now: MeshInstant) {
    if isReplacing {
      let texts = Set(new.map(\.text))
      targets.removeAll { !texts.contains($0.text) }
    }
    for target in new {
      if let index = targets.firstIndex(where: { $0.text == target.text }) {
        // Keep the old addresses if the name does not currently resolve.
        if !target.addresses.isEmpty { targets[index] = target }
      } else {
        targets.append(target)
      }
      for address in addresses(of: target) { retryNow(address, now: now) }
    }
  }

  /// Updates a target's resolved addresses. Unchanged addresses keep their backoff.
  mutating func redirect(_ target: ConfiguredDialTarget, now: MeshInstant) {
    guard let index = targets.firstIndex(where: { $0.text == target.text }) else { return }
    let before = addresses(of: targets[index])
    targets[index] = target
    for address in addresses(of: target) where !before.contains(address) {
      retryNow(address, now: now)
    }
  }

  /// Removes targets.
  mutating func forget(_ old: [ConfiguredDialTarget]) {
    let texts = Set(old.map(\.text))
    targets.removeAll { texts.contains($0.text) }
  }

  /// Returns a target's addresses with the default port applied, and their NAT64 translations.
  func addresses(of target: ConfiguredDialTarget) -> [UnderlaySocketAddress] {
    let plain: [UnderlaySocketAddress] =
      target.hasPort
      ? target.addresses : target.addresses.map { UnderlaySocketAddress($0.address, port: port) }
    return plain + plain.flatMap(nat64.translations).filter { !plain.contains($0) }
  }

  /// Resets the backoff of the addresses at which a peer was last seen.
  mutating func retryNow(_ peer: PeerName, now: MeshInstant) {
    for (address, one) in candidates where one.peer == peer { retryNow(address, now: now) }
  }

  /// Resets the backoff of every address.
  mutating func retryAll(now: MeshInstant) {
    for (address, one) in candidates where one.phase != .waiting(until: nil) {
      retryNow(address, now: now)
      // Redialling a connected peer could replace its working session.
      candidates[address]?.peer = one.peer
    }
  }

  private mutating func retryNow(_ address: UnderlaySocketAddress, now: MeshInstant) {
    guard case .waiting? = candidates[address]?.phase else { return }
    candidates[address]?.phase = .waiting(until: now)
    candidates[address]?.scheduledAt = now
    candidates[address]?.interval = Backoff.first
    // The address may belong to a different peer by now.
    candidates[address]?.peer = nil
  }

  // MARK: Scheduling

  /// Reconciles the candidates and returns the addresses to dial now. The caller must call
  /// `dialing(_:_:)` for each.
  mutating func plan(_ view: MeshState, now: MeshInstant) -> [UnderlaySocketAddress] {
    renew(view, now: now)
    var room: Int = dialingCountMax(view) - dialingCount
    var due: [ScheduledDial] = []
    for (address, candidate) in candidates {
      guard case .waiting(let until?) = candidate.phase, until <= now,
        isWanted(candidate, view)
      else { continue }
      due.append(
        ScheduledDial(
          address: address, at: until, isUrgent: candidate.isUrgent(at: until),
          isBelowLocal: view.localAddress.map { address.address < $0 } ?? false))
    }
    due.sort()
    if let pacer = view.pacer { room = min(room, due.count(where: \.isUrgent) + pacer.allowance) }
    room = max(0, min(room, due.count))
    return due.prefix(room).map(\.address)
  }

  /// Returns when to call `plan`, or nil if no attempt can be scheduled.
  func nextDeadline(_ view: MeshState) -> MeshInstant? {
    guard dialingCount < dialingCountMax(view) else { return nil }
    var next: MeshInstant?
    for candidate in candidates.values {
      guard case .waiting(let until?) = candidate.phase, isWanted(candidate, view) else {
        continue
      }
      let resumesAt: MeshInstant? = candidate.isUrgent(at: until) ? nil : view.pacer?.resumesAt
      next = next.earlier(max(until, resumesAt ?? until))
    }
    return next
  }

  /// Returns when to call `takeOverdue`.
  var connectDeadline: MeshInstant? {
    candidates.values.lazy.compactMap {
      if case .dialing = $0.phase { $0.connectDeadline } else { nil }
    }.min()
  }

  /// Returns each attempt once when its connect deadline has passed, even if TCP has connected.
  mutating func takeOverdue(now: MeshInstant) -> [SessionIdentifier] {
    var overdue: [SessionIdentifier] = []
    for (address, candidate) in candidates where candidate.connectDeadline.isDue(now) {
      candidates[address]?.connectDeadline = nil
      if case .dialing(let session) = candidate.phase { overdue.append(session) }
    }
    return overdue.sorted { $0.number < $1.number }
  }

  var dialingCount: Int {
    candidates.values.count {
      if case .dialing = $0.phase { true } else { false }
    }
  }

  private mutating func renew(_ view: MeshState, now: MeshInstant) {
    var wanted: [UnderlaySocketAddress: Bool] = [:]
    for target in targets {
      for address in addressesToDial(addresses(of: target), view)
      where target.hasPort || !view.inboundHosts.contains(address.address) {
        wanted[address] = true
      }
    }
    let translated: [UnderlaySocketAddress] = view.discovered.flatMap(nat64.translations)
    for address in view.discovered.union(translated)
    where wanted[address] == nil && view.canReach(address) {
      wanted[address] = false
    }
    for (address, candidate) in candidates {
      if let isUserMade = wanted[address] {
        candidates[address]?.isUserMade = isUserMade
      } else if case .waiting = candidate.phase {
        candidates[address] = nil
      } else {
        candidates[address]?.isUserMade = false
      }
    }
    var room = Self.discoveredCountMax - candidates.values.count { !$0.isUserMade }
    for (address, isUserMade) in wanted.sorted(by: { Self.precedes($0.key, $1.key) })
    where candidates[address] == nil && (isUserMade || room > 0) {
      room -= isUserMade ? 0 : 1
      candidates[address] = Candidate(
        phase: .waiting(until: now), scheduledAt: now, isUserMade: isUserMade)
    }
  }

  /// Selects which of a hostname's addresses to dial.
  ///
  /// IPv4 is preferred for its smaller headers and for older peers. IPv6 is added if IPv4 has
  /// failed without ever working, or has failed repeatedly.
  private func addressesToDial(
    _ all: [UnderlaySocketAddress], _ view: MeshState
  ) -> [UnderlaySocketAddress] {
    let reachable: [UnderlaySocketAddress] = all.filter(view.canReach)
    let ipv4: [UnderlaySocketAddress] = reachable.filter { !$0.address.isIPv6 }
    let haveFailed: Bool = ipv4.allSatisfy { address in
      guard let candidate = candidates[address], candidate.problem != nil else { return false }
      return candidate.peer == nil || candidate.interval > Backoff.first * 3
    }
    // If none is reachable, dial anyway so that the user sees the error.
    return reachable.isEmpty ? all : haveFailed ? reachable : ipv4
  }

  /// Whether the peer last seen at this address is already connected, so that dialling would create
  /// a duplicate.
  private func isConnected(_ candidate: Candidate, _ view: MeshState) -> Bool {
    candidate.peer.map { view.connected[$0] != nil } ?? false
  }

  private func isWanted(_ candidate: Candidate, _ view: MeshState) -> Bool {
    guard let routed: Set<PeerName> = view.routed else { return !isConnected(candidate, view) }
    return candidate.isUserMade && candidate.peer.map(routed.contains) != true
  }

  private func dialingCountMax(_ view: MeshState) -> Int {
    view.routed == nil ? min(view.room, Self.dialingCountMax) : 1
  }

  // MARK: Dial results

  /// Records the start of a connection attempt.
  mutating func dialing(_ address: UnderlaySocketAddress, _ session: SessionIdentifier) {
    guard case .waiting(let until)? = candidates[address]?.phase else { return }
    candidates[address]?.phase = .dialing(session)
    if let until { candidates[address]?.scheduledAt = until }
  }

  /// Returns the address that a session is dialling, or nil if the attempt is obsolete.
  func address(dialing session: SessionIdentifier) -> UnderlaySocketAddress? {
    candidates.first { $0.value.phase == .dialing(session) }?.key
  }

  /// Records the peer name received in the handshake.
  mutating func answered(_ address: UnderlaySocketAddress, peer: PeerName) {
    candidates[address]?.peer = peer
  }

  mutating func connected(_ address: UnderlaySocketAddress, _ session: SessionIdentifier) {
    candidates[address]?.phase = .connected(session)
    candidates[address]?.problem = nil
    candidates[address]?.fastConvergence.end()
  }

  mutating func recordEnded(_ uid: UInt64, at address: UnderlaySocketAddress) {
    candidates[address]?.endedConnection = uid
  }

  /// Enables fast redialling of a peer that may be restarting.
  mutating func expectBack(_ address: UnderlaySocketAddress, now: MeshInstant) {
    candidates[address]?.fastConvergence.begin(now: now)
  }

  /// Schedules a fast retry if the peer may be restarting, and returns whether it did.
  ///
  /// A starting peer loses packets while it reconfigures its interface. To avoid the kernel's wait
  /// after a lost SYN, the retry times out after twice the duration of the failed attempt.
  mutating func retrySoon(
    _ address: UnderlaySocketAddress, problem: String, now: MeshInstant
  ) -> Bool {
    guard var candidate = candidates[address],
      let pause = candidate.fastConvergence.pause(parts: 16, now: now)
    else { return false }
    let timeout: Duration = max(
      Self.connectTimeouts.lowerBound, candidate.scheduledAt.duration(to: now) * 2)
    candidate.problem = problem
    candidate.interval = Backoff.first
    candidate.phase = .waiting(until: now.advanced(by: pause))
    candidate.connectDeadline =
      Self.connectTimeouts.contains(timeout) ? now.advanced(by: pause + timeout) : nil
    candidates[address] = candidate
    return true
  }

  /// Whether an address belongs to one of the targets with these texts.
  func isTarget(_ address: UnderlaySocketAddress, among texts: Set<String>) -> Bool {
    targets.contains { texts.contains($0.text) && addresses(of: $0).contains(address) }
  }

  /// Schedules a retry after a failed attempt or a closed connection, unless `isFinal`.
  ///
  /// The backoff resets only if an overlay was established (`hasWorked`): with UDP blocked, every
  /// connection lasts a minute without working.
  mutating func ended(
    _ address: UnderlaySocketAddress, problem: String, isFinal: Bool, hasWorked: Bool,
    isEager: Bool, now: MeshInstant, random: inout some RandomNumberGenerator
  ) {
    guard var candidate = candidates[address] else { return }
    defer { candidates[address] = candidate }
    candidate.problem = problem
    candidate.connectDeadline = nil
    let age = candidate.scheduledAt.duration(to: now)
    if isFinal {
      candidate.phase = .waiting(until: nil)
    } else if case .connected = candidate.phase, hasWorked, age >= Backoff.reset {
      candidate.interval = Backoff.first
      candidate.phase = .waiting(until: now)
    } else {
      let wait = Backoff.wait(isEager ? Backoff.first : candidate.interval, random: &random)
      candidate.phase = .waiting(until: now.advanced(by: wait))
      candidate.interval = Backoff.next(after: candidate.interval)
    }
  }

  /// A due connection attempt. Urgent ones sort first, then the longest waiting, to avoid
  /// starvation.
  private struct ScheduledDial: Comparable {
    let address: UnderlaySocketAddress
    let at: MeshInstant
    /// Whether the dial bypasses pacing: the address is configured, or its peer may be restarting.
    let isUrgent: Bool
    /// Whether the address is numerically lower than ours, so that it is dialled later.
    let isBelowLocal: Bool

    static func < (left: ScheduledDial, right: ScheduledDial) -> Bool {
      if left.isUrgent != right.isUrgent { return left.isUrgent }
      if left.at != right.at { return left.at < right.at }
      if left.isBelowLocal != right.isBelowLocal { return right.isBelowLocal }
      return DialScheduler.precedes(left.address, right.address)
    }
  }

  /// A total order on addresses, for deterministic output.
  static func precedes(_ left: UnderlaySocketAddress, _ right: UnderlaySocketAddress) -> Bool {
    (left.address, left.port) < (right.address, right.port)
  }
}

/// Exponential backoff for dialling: from 2 s to 6 min by a factor of 1.5, with ±50% jitter.
enum Backoff {
  /// The initial delay.
  static let first = Duration.seconds(2)
  /// The maximum delay.
  static let last = Duration.seconds(360)
  /// The lifetime after which an established connection resets the backoff.
  static let reset = Duration.seconds(60)

  static func next(after interval: Duration) -> Duration { min(interval * 3 / 2, last) }

  /// Returns `interval` with jitter applied.
  static func wait(
    _ interval: Duration, random: inout some RandomNumberGenerator
  ) -> Duration {
    let whole = interval / .nanoseconds(1)
    return .nanoseconds(Int64.random(in: Int64(whole / 2)..<Int64(whole * 3 / 2), using: &random))
  }
}

/// The addresses of inbound peers that timed out, so that we can dial them back.
///
/// Normally the initiator reconnects, but it may know only our old address or, after a crash, only
/// peers that are down.
struct LostInboundPeers: Sendable {
  static let countMax = 64
  /// The retention of an entry.
  static let memory = Duration.seconds(600)

  private struct Entry: Sendable {
    let address: UnderlaySocketAddress
    let until: MeshInstant
  }

  private var entries: [PeerName: Entry] = [:]

  /// Adds a peer, evicting the oldest entry if the table is full.
  mutating func record(_ name: PeerName, at address: UnderlaySocketAddress, now: MeshInstant) {
    entries[name] = Entry(address: address, until: now.advanced(by: Self.memory))
    guard entries.count > Self.countMax else { return }
    let oldest = entries.min { ($0.value.until, $0.key) < ($1.value.until, $1.key) }
    if let oldest { entries[oldest.key] = nil }
  }

  /// Removes a peer whose connection is established again.
  mutating func found(_ name: PeerName) { entries[name] = nil }

  func contains(_ name: PeerName, now: MeshInstant) -> Bool {
    entries[name].map { now < $0.until } ?? false
  }

  func addresses(now: MeshInstant, where isWanted: (PeerName) -> Bool) -> [UnderlaySocketAddress] {
    entries.filter { now < $0.value.until && isWanted($0.key) }.map(\.value.address)
  }
}
