// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh
import Transport

@testable import Components
@testable import ControlPlane

/// One end of a TCP connection between two daemons.
struct DaemonEnd: Hashable {
  let machine: Int
  let incarnation: Int
  let session: SessionIdentifier
}

struct SimulatedSessions {
  /// Maps each open end to its remote end.
  var others: [DaemonEnd: DaemonEnd] = [:]
  var dialling: Set<DaemonEnd> = []
  /// The latest scheduled delivery to each end, to preserve ordering.
  var lastArrivals: [DaemonEnd: MeshInstant] = [:]
  var acceptedCount: UInt64 = 0
  var dialledAddresses: Set<UnderlayAddress> = []
  /// Returns the bytes to carry in place of those that a daemon sends.
  var rewrite: ((DaemonEnd, [UInt8]) -> [UInt8])?
  /// Called just before a daemon receives bytes.
  var onReceive: ((DaemonEnd, [UInt8]) -> Void)?
}

/// A mesh transport over simulated TCP connections.
final class SimulatedTransport: MeshTransport, @unchecked Sendable {
  private unowned let world: HostWorld
  private let machine: Int
  private let incarnation: Int

  init(_ world: HostWorld, _ machine: Int, _ incarnation: Int) {
    self.world = world
    self.machine = machine
    self.incarnation = incarnation
  }

  private func end(_ session: SessionIdentifier) -> DaemonEnd {
    DaemonEnd(machine: machine, incarnation: incarnation, session: session)
  }

  func dial(_ session: SessionIdentifier, _ remote: UnderlaySocketAddress) {
    world.dial(remote, end(session))
  }
  func send(_ bytes: [UInt8], on session: SessionIdentifier) {
    world.send(world.sessions.rewrite?(end(session), bytes) ?? bytes, end(session))
  }
  func consumed(_ count: Int, on session: SessionIdentifier) {}
  func close(_ session: SessionIdentifier) { world.close(end(session)) }
  func stop() { world.cutSessions(of: world.machines[machine]) }
}

extension HostWorld {
  private static let meshPort: UInt16 = 6783

  private func isAlive(_ end: DaemonEnd) -> Bool {
    machines[end.machine].daemon != nil && machines[end.machine].incarnation == end.incarnation
  }

  fileprivate func dial(_ remote: UnderlaySocketAddress, _ end: DaemonEnd) {
    sessions.dialling.insert(end)
    sessions.dialledAddresses.insert(remote.address)
    after(wire.delay(&random)) { $0.answer(remote, end) }
  }

  /// Accepts, refuses or times out a dial.
  private func answer(_ remote: UnderlaySocketAddress, _ end: DaemonEnd) {
    guard isAlive(end), sessions.dialling.contains(end) else { return }
    guard let other = machines.first(where: { $0.address == remote.address.ipv4 }), !other.isDark,
      other.side == machines[end.machine].side, !wire.cuts.contains([other.number, end.machine])
    else {
      return failDial(end, "timed out", after: .seconds(10))
    }
    guard other.daemon != nil, remote.port == Self.meshPort else {
      return failDial(end, "connection refused", after: wire.delay(&random))
    }
    sessions.dialling.remove(end)
    sessions.acceptedCount += 1
    let accepted = DaemonEnd(
      machine: other.number, incarnation: other.incarnation,
      session: SessionIdentifier(1 << 63 | sessions.acceptedCount))
    sessions.others[end] = accepted
    sessions.others[accepted] = end
    let local = UnderlaySocketAddress(
      machines[end.machine].address, port: 30_000 + UInt16(sessions.acceptedCount % 30_000))
    arrive(.accepted(accepted.session, remote: local, local: remote), at: accepted)
    arrive(.dialed(end.session, remote: remote, local: local), at: end)
  }

  private func failDial(_ end: DaemonEnd, _ reason: String, after delay: Duration) {
    after(delay) { world in
      guard world.sessions.dialling.remove(end) != nil, world.isAlive(end) else { return }
      world.send(
        .peers(.mesh(.dialFailed(end.session, reason: reason))), to: world.machines[end.machine])
    }
  }

  /// Schedules an in-order delivery.
  private func arrive(_ input: MeshInput, at end: DaemonEnd) {
    let last = sessions.lastArrivals[end] ?? now
    let wait = max(wire.delay(&random), now.duration(to: last) + .nanoseconds(1))
    sessions.lastArrivals[end] = now.advanced(by: wait)
    after(wait) { world in
      guard world.isAlive(end), world.sessions.others[end] != nil else { return }
      if case .closed = input { world.forget(end) }
      if case .received(_, let bytes) = input { world.sessions.onReceive?(end, bytes) }
      world.mix(end.machine)
      world.send(.peers(.mesh(input)), to: world.machines[end.machine])
    }
  }

  func send(_ bytes: [UInt8], _ end: DaemonEnd) {
    guard let other = sessions.others[end] else { return }
    if isAlive(other), sessions.others[other] != nil {
      arrive(.received(other.session, bytes), at: other)
    } else if !machines[other.machine].isDark {
      arrive(.closed(end.session, reason: "connection reset"), at: end)
    }
  }

  fileprivate func close(_ end: DaemonEnd) {
    sessions.dialling.remove(end)
    guard let other = sessions.others[end] else { return }
    forget(end)
    arrive(.closed(other.session, reason: "connection reset"), at: other)
  }

  private func forget(_ end: DaemonEnd) {
    sessions.others[end] = nil
    sessions.lastArrivals[end] = nil
  }

  /// Breaks sessions that cross the partition. Data in flight is lost, and each end times out
  /// independently.
  func cutSides() {
    let ends = sessions.others.filter { machines[$0.machine].side != machines[$1.machine].side }
      .keys
    for end in ends.sorted(by: { ($0.machine, $0.session.number) < ($1.machine, $1.session.number) }
    ) {
      forget(end)
      after(milliseconds(below: 5000)) { world in
        guard world.isAlive(end) else { return }
        world.send(
          .peers(.mesh(.closed(end.session, reason: "timed out"))), to: world.machines[end.machine])
      }
    }
  }

  /// Ends a dead daemon's sessions, with resets unless the host is powered off.
  func cutSessions(of machine: Machine) {
    let ends = sessions.others.keys.filter { $0.machine == machine.number }
    for end in ends.sorted(by: { $0.session.number < $1.session.number }) {
      if machine.isDark { forget(end) } else { close(end) }
    }
    sessions.dialling = sessions.dialling.filter { $0.machine != machine.number }
  }
}
