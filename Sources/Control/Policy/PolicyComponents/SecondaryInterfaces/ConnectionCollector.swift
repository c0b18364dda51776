// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import HostNetwork
internal import Inet
internal import Mesh

/// Turns repeated readings of the tables' logged packets into records of connections.
struct ConnectionCollector {
  private static let pendingCountMax: Int = 8192
  private static let reportedCountMax: Int = 65_536
  /// How many containers' tables are read in one round. Reading one container takes a thread
  /// and a few netlink requests, during which the control plane waits.
  private static let namespacesPerRound: Int = 16
  private static let watchSeconds: Int = 3
  /// Traffic that keeps passing between two ends gets a record at this interval.
  private static let repeatInterval: Duration = .seconds(10)

  /// The last reading of each container's table by netnsid, and of the host's tables at nil.
  private var seen: [Int32?: Set<LoggedPacket>] = [:]
  /// For each of those readings with a full set of refusals, the sender with the most refusals.
  private var busiestSenders: [Int32?: UnderlayAddress] = [:]
  /// When each connection that passes was last reported. The keys have no age.
  private var reported: [LoggedConnection: MeshInstant] = [:]
  private var pending: [LoggedConnection] = []
  /// A lower bound of the connections that found no room since the last `take`.
  private var lostCount: UInt64 = 0
  private var unread: [Int32] = []
  private var watchedSecondsLeft: Int = 0

  /// Whether flows are being recorded.
  var isWatched: Bool { watchedSecondsLeft > 0 }

  /// A set that stays full shows no change, so `lostCount` misses the refusals that it turns away.
  var problem: Problem? {
    guard let senders = Set(busiestSenders.values).map(\.description).sorted().abridged else {
      return nil
    }
    let refused: LoggedPacket.Outcome = .refused
    return Problem(
      .flowsNotRecorded,
      "refused connections may be missing from the flows: outside the overlay, at most "
        + "\(refused.capacity) are recorded in \(refused.keptSeconds) s, and there are about as "
        + "many; most come from \(senders): stop or admit that client")
  }

  mutating func tick(at now: MeshInstant) {
    watchedSecondsLeft = max(0, watchedSecondsLeft - 1)
    if !isWatched { busiestSenders = [:] }
    reported = reported.filter { $1.duration(to: now) < .seconds($0.outcome.keptSeconds) }
  }

  mutating func forget(_ id: Int32) {
    seen[id] = nil
    busiestSenders[id] = nil
  }

  /// Makes the next readings report recent traffic at once, so that new rules can judge it.
  mutating func reportAgain() { reported = [:] }

  /// Returns the namespaces to read now, so that all of them have their turn.
  mutating func nextRound(among all: @autoclosure () -> [Int32]) -> [Int32] {
    if unread.isEmpty { unread = all() }
    defer { unread = unread.dropLast(Self.namespacesPerRound) }
    return unread.suffix(Self.namespacesPerRound)
  }

  mutating func add(
    _ log: PacketLog, of id: Int32?, among containers: [HostEndFirewall.Container],
    hostAddresses: [UnderlayAddress], at now: MeshInstant
  ) {
    let known: Set<LoggedPacket> = seen.updateValue(Set(log.ages.keys), forKey: id) ?? []
    busiestSenders[id] = Self.busiestSender(ofRefusalsIn: log)
    if log.isOverflowing, !log.ages.keys.allSatisfy(known.contains) { lostCount += 1 }
    for (packet, age) in log.ages
    where isDue(packet, in: log, isKnown: known.contains(packet)) {
      guard packet.outcome == .refused || !packet.isExempt(hostAddresses: hostAddresses),
        var connection = LoggedConnection(packet, isOfHost: id == nil, among: containers),
        packet.outcome == .refused || isNews(connection, age: age, at: now)
      else { continue }
      guard pending.count < Self.pendingCountMax, reported.count < Self.reportedCountMax else {
        lostCount += 1
        continue
      }
      if packet.outcome != .refused { reported[connection] = now }
      connection.age = age
      pending.append(connection)
    }
  }

  mutating func take() -> (connections: [LoggedConnection], lostCount: UInt64) {
    watchedSecondsLeft = Self.watchSeconds
    return (exchange(&pending, with: []), exchange(&lostCount, with: 0))
  }

  /// Returns nil unless a set of refusals is full.
  private static func busiestSender(ofRefusalsIn log: PacketLog) -> UnderlayAddress? {
    guard log.isOverflowing else { return nil }
    let refusals: [LoggedPacket] = log.ages.keys.filter { $0.outcome == .refused }
    // A table has a set for each IP version, with and without ports.
    let sets: [[Bool]: [LoggedPacket]] = Dictionary(grouping: refusals) {
      [$0.source.isIPv6, $0.ports == LoggedPacket.Ports()]
    }
    var counts: [UnderlayAddress: Int] = [:]
    for packets in sets.values where packets.count > LoggedPacket.Outcome.refused.safeCount {
      for packet in packets { counts[packet.source, default: 0] += 1 }
    }
    return counts.max { ($0.value, $0.key) < ($1.value, $1.key) }?.key
  }

  private func isDue(_ packet: LoggedPacket, in log: PacketLog, isKnown: Bool) -> Bool {
    switch packet.outcome {
    case .refused: return !isKnown
    case .answered: return true
    case .opened:
      // The server has until the next reading to reply.
      var answered: LoggedPacket = packet
      answered.outcome = .answered
      return isKnown && log.ages[answered] == nil
    }
  }

  /// Several tables can log one connection, and each keeps a packet for many readings.
  private func isNews(_ connection: LoggedConnection, age: Duration, at now: MeshInstant) -> Bool {
    guard let silence: Duration = reported[connection]?.duration(to: now) else { return true }
    return silence >= Self.repeatInterval && age < silence
  }
}

extension LoggedPacket {
  /// Whether the packet needs no rule: it comes from the host, or is a DNS query to the host.
  fileprivate func isExempt(hostAddresses: [UnderlayAddress]) -> Bool {
    let isQuery: Bool = ports.destination == 53 && (transport == 6 || transport == 17)
    return hostAddresses.contains(source) || isQuery && hostAddresses.contains(destination)
  }
}
