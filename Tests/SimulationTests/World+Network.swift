// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh
import TestSupport

/// Network impairments.
struct Conditions {
  struct Way: Hashable {
    let from: Int
    let to: Int
  }

  var delay = Duration.milliseconds(1)...Duration.milliseconds(50)
  /// Applies to datagrams and TCP segments.
  var lossPer10000 = 0
  var duplicatesPer10000 = 0
  var latePer10000 = 0
  var dialTimeout = Duration.seconds(10)
  /// Each host's partition.
  var parts: [Int: Int] = [:]
  /// Paths that drop all datagrams.
  var deafForDatagrams: Set<Way> = []
  /// Paths that drop one overlay's datagrams.
  var deafForOverlay: [OverlayKind: Set<Way>] = [:]
  /// Overrides of the default path MTU of 1500.
  var pathMTUs: [Way: Int] = [:]
  /// Whether oversized packets trigger ICMP errors.
  var hasRouters = false
  /// The queue length at which a partitioned session reports congestion; nil for never.
  var congestedCount: Int?
  /// Paths on which dials time out.
  var deafForDials: Set<Way> = []

  func isOpen(_ one: Int, _ other: Int) -> Bool {
    parts[one, default: 0] == parts[other, default: 0]
  }
}

/// All simulated TCP connections, open and closed.
struct Network {
  struct Half {
    let host: Int
    let incarnation: Int
    let link: SessionIdentifier
    var isOpen = true
    /// The latest scheduled delivery to this end.
    var lastArrival = MeshInstant(nanoseconds: 0)
    /// Messages for this end, queued during a partition.
    var held: [[UInt8]] = []
  }

  var sessions: [[Half]] = []
  /// Sessions with queued messages.
  var stuck: Set<Int> = []
}

extension World {
  // MARK: Delays

  func chance(of10000 count: Int) -> Bool { count > 0 && random.number(below: 10_000) < count }

  func delay() -> Duration {
    let low = conditions.delay.lowerBound / .nanoseconds(1)
    let high = conditions.delay.upperBound / .nanoseconds(1)
    return .nanoseconds(Int(low) + random.number(below: max(1, Int(high - low))))
  }

  /// Includes TCP retransmissions with exponential backoff.
  private func delayWithRepetitions() -> Duration {
    var sum = delay()
    var pause = Duration.milliseconds(200)
    while chance(of10000: conditions.lossPer10000) {
      sum += pause
      pause = min(pause * 2, .seconds(10))
    }
    return sum
  }

  // MARK: Dialling

  func dial(_ number: Int, _ link: SessionIdentifier, _ address: UnderlaySocketAddress) {
    hosts[number].dialing.insert(link)
    hosts[number].dialCount += 1
    let incarnation = hosts[number].incarnation
    schedule(.answer(host: number, incarnation: incarnation, link, address), after: delay())
  }

  /// Accepts, refuses or times out a dial.
  func answer(_ number: Int, _ link: SessionIdentifier, _ address: UnderlaySocketAddress) {
    guard hosts[number].dialing.contains(link) else { return }
    let other = host(at: address.address)
    guard let other, hosts[other].life != .dark, canDial(number, other) else {
      return failDial(number, link, "timed out", after: conditions.dialTimeout)
    }
    guard hosts[other].life == .up, hosts[other].address == address else {
      return failDial(number, link, "connection refused", after: delay())
    }
    // The transport accepts a burst of connections, then one every 50 ms.
    let earliest = hosts[other].acceptAt
    if now.advanced(by: .seconds(1)) < earliest {
      let pause = Duration.milliseconds(50)
      return schedule(
        .answer(host: number, incarnation: hosts[number].incarnation, link, address), after: pause)
    }
    hosts[other].acceptAt = max(earliest, now).advanced(by: .milliseconds(50))
    open(number, link, other, address)
  }

  private func canDial(_ number: Int, _ other: Int) -> Bool {
    conditions.isOpen(number, other) && hosts[other].gateway == nil
      && !conditions.deafForDials.contains(.init(from: number, to: other))
  }

  private func failDial(
    _ number: Int, _ link: SessionIdentifier, _ reason: String, after delay: Duration
  ) {
    let incarnation = hosts[number].incarnation
    schedule(
      .input(host: number, incarnation: incarnation, .dialFailed(link, reason: reason)),
      after: delay)
  }

  private func open(
    _ number: Int, _ link: SessionIdentifier, _ other: Int, _ address: UnderlaySocketAddress
  ) {
    acceptedCount += 1
    let accepted = SessionIdentifier(acceptedCount)
    let port = UInt16(truncatingIfNeeded: 30_000 + acceptedCount % 30_000)
    let local = UnderlaySocketAddress(hosts[number].address.address, port: port)
    let seen = UnderlaySocketAddress(hosts[number].gateway ?? local.address, port: port)
    let session = network.sessions.count
    network.sessions.append([
      Network.Half(host: number, incarnation: hosts[number].incarnation, link: link),
      Network.Half(host: other, incarnation: hosts[other].incarnation, link: accepted),
    ])
    let ends = [0, 1].map { SessionEnd(session: session, side: $0) }
    hosts[number].dialing.remove(link)
    hosts[number].ends[link] = ends[0]
    hosts[other].ends[accepted] = ends[1]
    send(.accepted(accepted, remote: seen, local: address), to: ends[1], after: .zero)
    send(.dialed(link, remote: address, local: local), to: ends[0], after: delay())
  }

  // MARK: Sessions

  func half(_ end: SessionEnd) -> Network.Half { network.sessions[end.session][end.side] }

  /// Schedules an in-order delivery.
  private func send(_ input: MeshInput, to end: SessionEnd, after delay: Duration) {
    let last = half(end).lastArrival
    let at = max(now.advanced(by: delay), last.advanced(by: .nanoseconds(1)))
    network.sessions[end.session][end.side].lastArrival = at
    events.insert(.arrival(end, input), at: at)
  }

  func send(_ bytes: [UInt8], on link: SessionIdentifier, from number: Int) {
    guard let end = hosts[number].ends[link] else { return }
    let other = end.other
    traffic.countMessage(bytes.count)
    guard conditions.isOpen(number, half(other).host), half(other).held.isEmpty else {
      network.sessions[end.session][other.side].held.append(bytes)
      network.stuck.insert(end.session)
      if half(other).held.count == conditions.congestedCount { tellCongested(true, end) }
      return
    }
    // Occasionally split a message across two reads.
    let cut =
      bytes.count > 1 && chance(of10000: 1000) ? 1 + random.number(below: bytes.count - 1) : 0
    if cut > 0 {
      send(.received(half(other).link, Array(bytes[..<cut])), to: other, after: delay())
    }
    send(
      .received(half(other).link, cut > 0 ? Array(bytes[cut...]) : bytes), to: other,
      after: delayWithRepetitions())
  }

  /// Notifies the sender that congestion has started or ended.
  private func tellCongested(_ isCongested: Bool, _ end: SessionEnd) {
    let half = half(end)
    let input = MeshInput.congested(half.link, isCongested)
    schedule(.input(host: half.host, incarnation: half.incarnation, input), after: .zero)
  }

  /// Closes a session and resets the remote end if it is reachable.
  func close(_ link: SessionIdentifier, at number: Int) {
    hosts[number].dialing.remove(link)
    guard let end = hosts[number].ends[link] else { return }
    shut(end)
    reset(end.other)
  }

  func shut(_ end: SessionEnd) {
    network.sessions[end.session][end.side].isOpen = false
    network.sessions[end.session][end.side].held = []
    hosts[half(end).host].ends[half(end).link] = nil
  }

  /// Delivers a TCP reset unless the path is partitioned.
  func reset(_ end: SessionEnd) {
    guard half(end).isOpen, conditions.isOpen(half(end).host, half(end.other).host) else { return }
    network.sessions[end.session][end.side].held = []
    send(.closed(half(end).link, reason: "connection reset"), to: end, after: delay())
  }

  func arrive(_ input: MeshInput, at end: SessionEnd) {
    let half = half(end)
    guard hosts[half.host].life != .dark else { return }
    guard half.isOpen, isAlive(half.host, half.incarnation) else {
      // Data sent to a closed end triggers a reset.
      if case .received = input { reset(end.other) }
      return
    }
    if case .closed = input { shut(end) }
    give(input, to: half.host)
  }

  /// Retransmits messages queued during a partition.
  func unstick() {
    for session in network.stuck.sorted() {
      for side in [0, 1] {
        let end = SessionEnd(session: session, side: side)
        let half = half(end)
        guard conditions.isOpen(half.host, self.half(end.other).host) else { continue }
        network.sessions[session][side].held = []
        guard self.half(end.other).isOpen else { continue }
        let wait = Duration.milliseconds(random.number(below: 5000))
        for bytes in half.held { send(.received(half.link, bytes), to: end, after: wait) }
        if let count = conditions.congestedCount, half.held.count >= count {
          tellCongested(false, end.other)
        }
      }
      let isStuck = network.sessions[session].contains { !$0.held.isEmpty }
      if !isStuck { network.stuck.remove(session) }
    }
  }
}
