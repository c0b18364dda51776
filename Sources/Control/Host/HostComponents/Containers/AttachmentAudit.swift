// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import HostNetwork

/// Chooses the containers to reconcile each second, in case an event was missed.
struct AttachmentAudit {
  private static let checksPerSecond: Int = 8

  private var schedule = AuditSchedule()
  /// The port number at which the checks of ports that need polling resume.
  private var nextPolled: UInt16 = 0
  /// The port number at which the checks of ports that netlink watches resume.
  private var nextWatched: UInt16 = 0
  /// Checked at the next second, because a repair changes the tc filters again.
  private var portsWithChangedFilters: Set<PortIndex> = []

  mutating func observe(_ event: Event, _ attachments: AttachmentTable) {
    schedule.observe(event)
    guard case .hostChanged(let events) = event else { return }
    for case .filterChanged(let index) in events {
      portsWithChangedFilters.formUnion(attachments.ports(with: .hostEndIndex(index)))
    }
  }

  /// Returns the next few containers, and all that have a problem.
  mutating func takeDuePorts(
    _ attachments: AttachmentTable, _ dependencies: Dependencies
  ) -> [PortIndex] {
    let polled: Range<UInt16> = Self.takeWindow(from: &nextPolled, attachments)
    let watched: Range<UInt16> =
      schedule.isDue ? Self.takeWindow(from: &nextWatched, attachments) : 0..<0
    var due = Array(portsWithChangedFilters)
    portsWithChangedFilters = []
    for (port, one) in attachments.byPort {
      let isWatched: Bool = one.interface.record.isVeth && one.isOpen
      let isTurn: Bool =
        (isWatched ? watched : polled).contains(port.number) && one.needsPolling(dependencies)
      if isTurn || one.problem != nil || one.mtu != one.servedMTU { due.append(port) }
    }
    return due
  }

  /// Ports are allocated lowest first, so a window of port numbers is mostly occupied.
  private static func takeWindow(
    from next: inout UInt16, _ attachments: AttachmentTable
  ) -> Range<UInt16> {
    let count: Int = checksPerSecond
    let window: Range<UInt16> =
      attachments.byPort.count <= count ? PortIndex.containers : next..<next + UInt16(count)
    next =
      attachments.byPort.keys.contains { $0.number >= window.upperBound } ? window.upperBound : 0
    return window
  }
}
