// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import XDP

/// What is kept of a NIC that has zero-copy sockets: its interrupts, and its count of lost frames.
struct ZeroCopyInterface: Sendable {
  /// Whether it is polled busily, or why not; nil if the workers sleep, and need interrupts.
  private(set) var remark: String?
  private var directory: InterfaceSysfs?
  private var deferral: IRQDeferral?
  private var missedBefore: UInt64 = 0

  private static let missedName: String = "statistics/rx_missed_errors"

  /// Defers its interrupts if the workers spin.
  init(_ interface: String, idle: IdleMode) {
    do throws(XDPError) {
      let directory = try InterfaceSysfs(interface: interface)
      self.directory = directory
      missedBefore = (try? directory.number(Self.missedName)) ?? 0
      guard idle == .spin else { return }
      deferral = try IRQDeferral(directory)
      remark = "busy polling"
    } catch {
      if idle == .spin { remark = IRQDeferral.advice(after: error) }
    }
  }

  /// Whether its sockets are to busy-poll.
  var isBusyPolled: Bool { deferral != nil }

  /// Frames for which the NIC had no chunk since then; no socket counts those.
  var missedCount: UInt64 {
    let now: UInt64 = (try? directory?.number(Self.missedName)) ?? 0
    // Some drivers begin anew when the NIC is reset.
    return now < missedBefore ? now : now - missedBefore
  }

  /// Leaves its interrupts as they were.
  func close() { deferral?.end() }
}
