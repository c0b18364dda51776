// SPDX-License-Identifier: Apache-2.0

import Inet

/// Decides whom to dial, and when.
///
/// It knows the user's targets and, for every address that is to become a connection, how far that
/// is. What else it needs is handed in as a `View`.
struct DialScheduler: Sendable {
  /// The mesh as it is now.
  struct MeshState: Sendable {
    /// Whom we are connected with.
    var connected: [PeerName: SessionIdentifier] = [:]
    /// Hosts that have dialled us and are connected.
    var inboundHosts: Set<UnderlayAddress> = []
    /// Addresses of peers of peers.
    var discovered: Set<UnderlaySocketAddress> = []
    /// The family of which this host has addresses, if it has none of the other.
    var onlyFamily: AddressFamily?
    /// Connections that may still be added.
    var room = Int.max

    /// Whether this host has an address of the same family.
    func canReach(_ remote: UnderlaySocketAddress) -> Bool {
      onlyFamily.map { $0 == remote.address.family } ?? true
    }
  }

  /// An address that is, or is to become, a connection.
  struct Candidate: Sendable {
    /// How far it is.
    enum Phase: Sendable, Equatable {
      /// Not dialled until then; nil: never again.
      case waiting(until: MeshInstant?)
      /// Dialled, or connected with somebody who has not presented himself.
      case dialing(SessionIdentifier)
      /// A connection of ours.
      case connected(SessionIdentifier)
    }

    /// How far it is.
    var phase: Phase
    /// When the last attempt was due.
    var scheduledAt: MeshInstant
    /// The wait after the next failure, before chance has its part.
    var interval = Backoff.first
    /// Why the last attempt failed; nil: it did not.
    var problem: String?
    /// Who answered there the last time.
    var peer: PeerName?
    /// Whether the user asked for it.
    var isUserMade: Bool
    /// Begins when the other end closes a connection that worked, as it does for a restart.
    var fastConvergence = FastConvergenceWindow()
  }

  /// Addresses of peers of peers that are kept at most.
  static let discoveredCountMax = 1024
  /// Addresses that are dialled at the same time at most.
  static let dialingCountMax = 64

  /// The port of targets without one.
  private let port: UInt16
  /// What the user asked for, in that order.
  private(set) var targets: [MeshTarget] = []
  /// Every address that is or is to become a connection.
  private(set) var candidates: [UnderlaySocketAddress: Candidate] = [:]

  /// Knows nobody yet.
  init(port: UInt16) { self.port = port }

  // MARK: The user's wishes

  /// Be connected with these, at once.
  mutating func connect(_ new: [MeshTarget], isReplacing: Bool, now: MeshInstant) {
    if isReplacing {
      let texts = Set(new.map(\.text))
      targets.removeAll { !texts.contains($0.text) }
    }
    for target in new {
      if let index = targets.firstIndex(where: { $0.text == target.text }) {
        // What a name meant stays until it means something else.
        if !target.addresses.isEmpty { targets[index] = target }
      } else {
        targets.append(target)
      }
      for address in addresses(of: target) { retryNow(address, now: now) }
    }
  }

  /// A target has other addresses; those that it keeps are dialled when they were to be.
  mutating func redirect(_ target: MeshTarget, now: MeshInstant) {
    guard let index = targets.firstIndex(where: { $0.text == target.text }) else { return }
    let before = addresses(of: targets[index])
    targets[index] = target
    for address in addresses(of: target) where !before.contains(address) {
      retryNow(address, now: now)
    }
  }

  /// Dial these no more.
  mutating func forget(_ old: [MeshTarget]) {
    let texts = Set(old.map(\.text))
    targets.removeAll { texts.contains($0.text) }
  }

  /// The addresses of a target, with its port or ours.
  func addresses(of target: MeshTarget) -> [UnderlaySocketAddress] {
    target.hasPort
      ? target.addresses : target.addresses.map { UnderlaySocketAddress($0.address, port: port) }
  }

  /// Waits no longer to dial where a peer has answered last.
  mutating func retryNow(_ peer: PeerName, now: MeshInstant) {
    for (address, one) in candidates where one.peer == peer { retryNow(address, now: now) }
  }

  private mutating func retryNow(_ address: UnderlaySocketAddress, now: MeshInstant) {
    guard case .waiting? = candidates[address]?.phase else { return }
    candidates[address]?.phase = .waiting(until: now)
    candidates[address]?.scheduledAt = now
    candidates[address]?.interval = Backoff.first
    // Somebody else may be there by now.
    candidates[address]?.peer = nil
  }

  // MARK: What to dial

  /// Brings the candidates in line with what is wanted; returns which to dial now, in order.
  ///
  /// Each of them has to be followed by `dialing(_:_:)`.
  mutating func plan(_ view: MeshState, now: MeshInstant) -> [UnderlaySocketAddress] {
    renew(view, now: now)
    var room = min(view.room, Self.dialingCountMax) - dialingCount
    var due: [ScheduledDial] = []
    for (address, candidate) in candidates {
      guard case .waiting(let until?) = candidate.phase, until <= now,
        !isConnected(candidate, view)
      else { continue }
      due.append(ScheduledDial(address: address, at: until, isUserMade: candidate.isUserMade))
    }
    due.sort()
    room = max(0, min(room, due.count))
    return due.prefix(room).map(\.address)
  }

  /// When `plan` has something to do; nil: not before something else happens.
  func nextDeadline(_ view: MeshState) -> MeshInstant? {
    guard view.room > dialingCount, dialingCount < Self.dialingCountMax else { return nil }
    var next: MeshInstant?
    for candidate in candidates.values {
      guard case .waiting(let until?) = candidate.phase, !isConnected(candidate, view) else {
        continue
      }
      next = min(next ?? until, until)
    }
    return next
  }

  /// Addresses that are being dialled.
  var dialingCount: Int {
    candidates.values.count {
      if case .dialing = $0.phase { true } else { false }
    }
  }

  private mutating func renew(_ view: MeshState, now: MeshInstant) {
    var wanted: [UnderlaySocketAddress: Bool] = [:]
    for target in targets {
      for address in worthDialling(addresses(of: target), view)
      where target.hasPort || !view.inboundHosts.contains(address.address) {
        wanted[address] = true
      }
    }
    for address in view.discovered where wanted[address] == nil && view.canReach(address) {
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

  /// Those of a name's addresses that are dialled.
  ///
  /// Of both families IPv4 comes first, as its packets hold more and older peers have no other.
  /// IPv6 is added where nobody has ever answered there, or nobody has for a while.
  private func worthDialling(
    _ all: [UnderlaySocketAddress], _ view: MeshState
  ) -> [UnderlaySocketAddress] {
    let reachable: [UnderlaySocketAddress] = all.filter(view.canReach)
    let ipv4: [UnderlaySocketAddress] = reachable.filter { !$0.address.isIPv6 }
    let haveFailed: Bool = ipv4.allSatisfy { address in
      guard let candidate = candidates[address], candidate.problem != nil else { return false }
      return candidate.peer == nil || candidate.interval > Backoff.first * 3
    }
    // Dialling what cannot be reached tells people why.
    return reachable.isEmpty ? all : haveFailed ? reachable : ipv4
  }

  /// Whether the peer that answered there is connected with us by another way: a second connection
  /// would only fight with the first.
  private func isConnected(_ candidate: Candidate, _ view: MeshState) -> Bool {
    candidate.peer.map { view.connected[$0] != nil } ?? false
  }

  // MARK: What became of it

  /// The address is being dialled.
  mutating func dialing(_ address: UnderlaySocketAddress, _ session: SessionIdentifier) {
    guard case .waiting(let until)? = candidates[address]?.phase else { return }
    candidates[address]?.phase = .dialing(session)
    if let until { candidates[address]?.scheduledAt = until }
  }

  /// The address for which a session was dialled; nil if that is not wanted any more.
  func address(dialing session: SessionIdentifier) -> UnderlaySocketAddress? {
    candidates.first { $0.value.phase == .dialing(session) }?.key
  }

  /// Somebody presented himself there.
  mutating func answered(_ address: UnderlaySocketAddress, peer: PeerName) {
    candidates[address]?.peer = peer
  }

  /// It is a connection now.
  mutating func connected(_ address: UnderlaySocketAddress, _ session: SessionIdentifier) {
    candidates[address]?.phase = .connected(session)
    candidates[address]?.problem = nil
    candidates[address]?.fastConvergence.end()
  }

  /// The other end has closed a connection that worked, and may be back in a moment.
  mutating func expectBack(_ address: UnderlaySocketAddress, now: MeshInstant) {
    candidates[address]?.fastConvergence.begin(now: now)
  }

  /// Nobody is there; dials again soon if somebody is expected back, and says whether it does.
  mutating func retrySoon(
    _ address: UnderlaySocketAddress, problem: String, now: MeshInstant
  ) -> Bool {
    guard let pause = candidates[address]?.fastConvergence.pause(parts: 16, now: now) else {
      return false
    }
    candidates[address]?.problem = problem
    candidates[address]?.interval = Backoff.first
    candidates[address]?.phase = .waiting(until: now.advanced(by: pause))
    return true
  }

  /// The attempt failed or the connection ended; `isFinal`: dialling again cannot help,
  /// `hasWorked`: its overlay was established.
  ///
  /// A connection that never worked is no better than an attempt, however long it lived: where
  /// datagrams are lost it ends after a minute each time.
  mutating func ended(
    _ address: UnderlaySocketAddress, problem: String, isFinal: Bool, hasWorked: Bool,
    now: MeshInstant, random: inout some RandomNumberGenerator
  ) {
    guard var candidate = candidates[address] else { return }
    defer { candidates[address] = candidate }
    candidate.problem = problem
    let age = candidate.scheduledAt.duration(to: now)
    if isFinal {
      candidate.phase = .waiting(until: nil)
    } else if case .connected = candidate.phase, hasWorked, age >= Backoff.reset {
      candidate.interval = Backoff.first
      candidate.phase = .waiting(until: now)
    } else {
      let wait = Backoff.wait(candidate.interval, random: &random)
      candidate.phase = .waiting(until: now.advanced(by: wait))
      candidate.interval = Backoff.next(after: candidate.interval)
    }
  }

  /// An address to be dialled: first what the user asked for, then whoever waits longest, so that
  /// nobody waits for ever.
  private struct ScheduledDial: Comparable {
    let address: UnderlaySocketAddress
    let at: MeshInstant
    let isUserMade: Bool

    static func < (left: ScheduledDial, right: ScheduledDial) -> Bool {
      if left.isUserMade != right.isUserMade { return left.isUserMade }
      if left.at != right.at { return left.at < right.at }
      return DialScheduler.precedes(left.address, right.address)
    }
  }

  /// Orders addresses, so that equal inputs lead to equal outputs.
  static func precedes(_ left: UnderlaySocketAddress, _ right: UnderlaySocketAddress) -> Bool {
    (left.address, left.port) < (right.address, right.port)
  }
}

/// How long to wait after failures: 2 s, half as long again after each, up to 6 min; chance makes
/// half to one and a half times as much of it.
enum Backoff {
  /// After the first failure.
  static let first = Duration.seconds(2)
  /// At most.
  static let last = Duration.seconds(360)
  /// A connection that lived so long and worked is dialled again at once.
  static let reset = Duration.seconds(60)

  /// What follows a wait.
  static func next(after interval: Duration) -> Duration { min(interval * 3 / 2, last) }

  /// A wait of about `interval`.
  static func wait(
    _ interval: Duration, random: inout some RandomNumberGenerator
  ) -> Duration {
    let whole = interval / .nanoseconds(1)
    return .nanoseconds(Int64.random(in: Int64(whole / 2)..<Int64(whole * 3 / 2), using: &random))
  }
}

/// Peers that had dialled us and then fell silent, and where they listened.
///
/// Usually whoever dialled does it again. But it may know us only by an address that we do not have
/// any more: then we have to go to it. The same holds for a neighbour that is back from a crash and
/// knows only peers that are down.
struct LostInboundPeers: Sendable {
  /// Peers that are remembered at most.
  static let countMax = 64
  /// For how long.
  static let memory = Duration.seconds(600)

  private struct Entry: Sendable {
    let address: UnderlaySocketAddress
    let until: MeshInstant
  }

  private var entries: [PeerName: Entry] = [:]

  /// Remembers a peer; of too many the one is forgotten that is lost for longest.
  mutating func record(_ name: PeerName, at address: UnderlaySocketAddress, now: MeshInstant) {
    entries[name] = Entry(address: address, until: now.advanced(by: Self.memory))
    guard entries.count > Self.countMax else { return }
    let oldest = entries.min { ($0.value.until, $0.key) < ($1.value.until, $1.key) }
    if let oldest { entries[oldest.key] = nil }
  }

  /// Frames reach it again.
  mutating func found(_ name: PeerName) { entries[name] = nil }

  /// Whether a peer is one of them.
  func contains(_ name: PeerName, now: MeshInstant) -> Bool {
    entries[name].map { now < $0.until } ?? false
  }

  /// Where those are to be dialled that are not `connected`.
  func addresses(
    except connected: [PeerName: SessionIdentifier], now: MeshInstant
  ) -> [UnderlaySocketAddress] {
    entries.filter { now < $0.value.until && connected[$0.key] == nil }.map(\.value.address)
  }
}
