// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Inet
internal import Mesh

/// Everything that the reconciler waits for: timers, orders of addresses, and effects that the
/// adapter has yet to take.
final class Agenda {
  /// Most timers belong to a container, which its short ID names.
  enum Timer: Hashable {
    case audit, listeners
    case inspection(String)
    case restart(String)
    case drain(String)
    case unlisted(String)
    case stopping(String)
  }

  /// Slightly shorter than Docker's timeout for a driver.
  static let orderTimeout: Duration = .seconds(20)

  private let host: any ContainerHost
  private var timers: [Timer: (due: MeshInstant, serial: Int, action: () -> Void)] = [:]
  private var timerCount: Int = 0
  private var ready: [() -> Void] = []
  /// May be early, if a timer was cancelled.
  private(set) var deadline: MeshInstant?
  var effects: [RuntimeEffect] = []

  init(_ host: any ContainerHost) { self.host = host }

  var hasWork: Bool { !ready.isEmpty }

  func advance() {
    while !ready.isEmpty { for action in exchange(&ready, with: []) { action() } }
  }

  // MARK: Timers

  /// Replaces the timer if it is set.
  func set(_ timer: Timer, after delay: Duration, _ action: @escaping () -> Void) {
    let due: MeshInstant = host.now.advanced(by: delay)
    timerCount += 1
    timers[timer] = (due, timerCount, action)
    deadline = min(due, deadline ?? due)
  }

  func isSet(_ timer: Timer) -> Bool { timers[timer] != nil }

  func cancel(_ timer: Timer) { timers[timer] = nil }

  func expire(at now: MeshInstant) {
    guard let deadline, deadline <= now else { return }
    let expired = timers.filter { $1.due <= now }.sorted { $0.value.serial < $1.value.serial }
    for (timer, value) in expired {
      timers[timer] = nil
      ready.append(value.action)
    }
    self.deadline = timers.values.map(\.due).min()
  }

  // MARK: Orders

  /// Allocates or claims an address, and replies once that is durable.
  func order(
    _ wanted: AddressArgument, for owner: Owner, timeout: Duration = orderTimeout,
    _ reply: @escaping Reply<IPv4Prefix>
  ) {
    let order = AddressOrder(wanted, for: owner, client: .reconciler, timeout: timeout)
    order.onResult = { [unowned self] result in
      ready.append { reply(result.map(\.address).mapError(\.serviceError)) }
    }
    host.place(order)
  }
}
