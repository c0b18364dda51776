// SPDX-License-Identifier: Apache-2.0

import IPAM
import Inet
import Mesh
import Replication
import Store
import TestSupport

@testable import Components
@testable import ControlPlane

/// An in-memory store with injectable disk faults.
struct SimulatedDisk {
  enum Condition: CaseIterable {
    case sound
    /// The store opens, and no transaction succeeds.
    case full
    case readOnly
    /// The store is unreadable but keeps its contents.
    case unreachable
  }

  var condition = Condition.sound
  private(set) var state = StoredState()
  private var held: [IPv4Address: Store.StoredAllocation] = [:]
  private var names: Set<StoredDNSRecord> = []

  /// Whether a starting daemon can open the store.
  var opens: Bool { condition != .unreachable }

  /// A line of text for each stored item.
  var lines: [String] {
    let parts: [[String]] = [
      state.records.map { "record \($0) \($1)" },
      state.ring.map { "ring \($0) \(String(decoding: $1, as: UTF8.self))" },
      held.values.map { "\($0)" }, names.map { "\($0)" }, state.targets.wanted,
    ]
    return parts.flatMap(\.self)
  }

  /// Loads the saved state, mirroring `Daemon.openStore` in weftd.
  func open(for options: inout ControlPlaneOptions) throws -> ControlPlane.SavedState {
    var state = state
    state.held = Array(held.values)
    state.names = names.sorted { ($0.hostname, $0.container) < ($1.hostname, $1.container) }
    if opens { return try ControlPlane.SavedState(state, from: "disk") }
    var saved = ControlPlane.SavedState(isKnown: false)
    let error = StoreError.unreachable("disk", "\(condition)")
    options.allocation?.blocker = error.description
    saved.recordFailure(error)
    return saved
  }

  /// One transaction; false if it fails.
  mutating func write(_ changes: [StoreChange]) -> Bool {
    guard condition == .sound || changes.isEmpty else { return false }
    for change in changes {
      switch change {
      case .ring(let key, let row): state.ring[key] = row
      case .held(let address, let holder):
        held[address.address] = Store.StoredAllocation(address, holder: holder)
      case .released(let address): held[address] = nil
      case .targets(let targets): state.targets = targets
      case .named(let name): names.insert(name)
      case .unnamed(let name): names.remove(name)
      case .record(let key, let json): state.records[key] = json
      case .rule: break
      }
    }
    return true
  }
}

/// A threadless substitute for `StoreWriter` and `StoreWriterState`. Saves are ordered; failed
/// lasting saves are retried before the next save or on a timer.
struct SimulatedWriter {
  var isOpen = true
  fileprivate var backlog = StoreBacklog()
  /// The last value sent in `FailClosedRequest.policiesUnsaved`.
  fileprivate var lacksPolicies = false
  fileprivate var secondsToRetry = 0
  fileprivate var pendingCount = 0
  /// When the last save is done.
  var doneAt = MeshInstant(nanoseconds: 0)

  /// Whether all changes are on disk.
  var isDone: Bool { isOpen && backlog.isEmpty && pendingCount == 0 }
}

extension HostWorld {
  /// Writes changes asynchronously. If the daemon survives, calls `then` with an error or nil.
  func save(
    _ changes: [StoreChange], areLasting: Bool, on machine: Machine, of daemon: Daemon,
    then: @escaping (String?) -> Void
  ) {
    guard daemon.writer.isOpen else {
      daemon.writer.backlog.add(changes)
      return after(.zero) { $0.checkStore(on: machine, of: daemon) }
    }
    let wait = max(
      .microseconds(random.number(below: 3000)), now.duration(to: daemon.writer.doneAt))
    daemon.writer.doneAt = now.advanced(by: wait)
    daemon.writer.pendingCount += 1
    after(wait) { world in
      daemon.writer.pendingCount -= 1
      // A transaction interrupted by a crash may or may not commit, but never after a new daemon
      // has locked the store.
      if machine.daemon !== daemon, machine.daemon != nil || world.random.number(below: 2) == 0 {
        daemon.writer.isOpen = false
      }
      guard daemon.writer.isOpen else { return }
      if areLasting { daemon.writer.backlog.add(changes) }
      let isWritten = machine.disk.write(
        daemon.writer.backlog.changes + (areLasting ? [] : changes))
      if isWritten { daemon.writer.backlog.removeAll() }
      guard machine.daemon === daemon else { return }
      then(isWritten ? nil : "the disk is \(machine.disk.condition)")
      if !isWritten { world.checkStore(on: machine, of: daemon) }
    }
  }

  /// Mirrors `ControlPlane.retryStore`; called every second.
  func retryStore(on machine: Machine, of daemon: Daemon) {
    checkStore(on: machine, of: daemon)
    guard daemon.writer.isOpen, !daemon.writer.backlog.isEmpty else { return }
    daemon.writer.secondsToRetry -= 1
    guard daemon.writer.secondsToRetry <= 0, daemon.writer.pendingCount == 0 else { return }
    daemon.writer.secondsToRetry = 2
    if machine.disk.write(daemon.writer.backlog.changes) { daemon.writer.backlog.removeAll() }
  }

  /// Tells the control plane when policies become unsaved or saved again.
  private func checkStore(on machine: Machine, of daemon: Daemon) {
    let lacksPolicies = daemon.writer.backlog.hasRecord(
      where: daemon.dispatcher.cluster.replicator.isOfPolicies)
    guard machine.daemon === daemon, lacksPolicies != daemon.writer.lacksPolicies else { return }
    daemon.writer.lacksPolicies = lacksPolicies
    send(.failClosed(.policiesUnsaved(lacksPolicies)), to: machine)
  }

  /// Calls `acknowledged` once all changes are on disk, as for an API request.
  func keep(on machine: Machine, acknowledged: @escaping () -> Void) {
    settle(machine)
    guard let daemon = machine.daemon else { return }
    save([], areLasting: true, on: machine, of: daemon) { if $0 == nil { acknowledged() } }
  }
}
