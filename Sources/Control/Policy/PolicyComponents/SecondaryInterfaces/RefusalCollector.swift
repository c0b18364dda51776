// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork

/// Turns repeated readings of the tables' refused packets into one record for each connection.
struct RefusalCollector {
  private static let pendingCountMax: Int = 8192
  /// How many containers' refusals are read in one round. Reading one container takes a thread
  /// and a few netlink requests, during which the control plane waits.
  private static let namespacesPerRound: Int = 16
  private static let watchSeconds: Int = 3

  /// The last reading of each container's table by netnsid, and of the host's tables at nil.
  private var seen: [Int32?: Set<RefusedPacket>] = [:]
  private var pending: [RefusedConnection] = []
  private var unread: [Int32] = []
  private var watchedSecondsLeft: Int = 0

  /// Whether flows are being recorded, so that a table must be read before it is replaced.
  var isWatched: Bool { watchedSecondsLeft > 0 }

  mutating func tick() { watchedSecondsLeft = max(0, watchedSecondsLeft - 1) }

  mutating func forget(_ id: Int32) { seen[id] = nil }

  /// Returns the namespaces to read now, so that all of them have their turn.
  mutating func nextRound(among all: @autoclosure () -> [Int32]) -> [Int32] {
    if unread.isEmpty { unread = all() }
    defer { unread = unread.dropLast(Self.namespacesPerRound) }
    return unread.suffix(Self.namespacesPerRound)
  }

  mutating func add(
    _ reading: [RefusedPacket: Duration], of id: Int32?,
    among containers: [HostEndFirewall.Container]
  ) {
    let known: Set<RefusedPacket> = seen.updateValue(Set(reading.keys), forKey: id) ?? []
    for (packet, age) in reading
    where !known.contains(packet) && pending.count < Self.pendingCountMax {
      let new = RefusedConnection(packet, age: age, isOfHost: id == nil, among: containers)
      if let new { pending.append(new) }
    }
  }

  mutating func take() -> [RefusedConnection] {
    defer { (pending, watchedSecondsLeft) = ([], Self.watchSeconds) }
    return pending
  }
}
