// SPDX-License-Identifier: Apache-2.0

import HostNetwork

/// Decides in which seconds a component compares the kernel's state with its own.
///
/// Netlink reports nearly every change, so audits follow events and are otherwise rare.
package struct AuditSchedule {
  /// How long audits run every second after an event, because a repair may take several steps.
  private static let alertSeconds: Int = 5
  private static let intervalSeconds: Int = 30

  private var quietSeconds: Int = 0

  package init() {}

  /// Whether the last `Event.second` has an audit.
  package var isDue: Bool {
    quietSeconds <= Self.alertSeconds || quietSeconds.isMultiple(of: Self.intervalSeconds)
  }

  /// Call with every event.
  package mutating func observe(_ event: Event) {
    switch event {
    case .second: quietSeconds += 1
    case .hostChanged(let events):
      // Neighbour entries change all the time.
      if events.contains(where: { if case .neighbourChanged = $0 { false } else { true } }) {
        quietSeconds = 0
      }
    case .configured, .containersChanged, .attached, .portOpened, .portClosing: quietSeconds = 0
    default: break
    }
  }
}
