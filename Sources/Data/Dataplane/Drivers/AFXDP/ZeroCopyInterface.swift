// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import XDP

/// Per-NIC state for zero-copy sockets: interrupt deferral and the RX miss counter.
struct ZeroCopyInterface: Sendable {
  /// Status text on whether busy polling is active. Nil if the workers sleep and need interrupts.
  private(set) var remark: String?
  private var directory: InterfaceSysfs?
  private var irqDeferral: IRQDeferral?
  private var rxMissedAtOpen: UInt64 = 0

  private static let missedName: String = "statistics/rx_missed_errors"

  /// Defers the interface's interrupts if the workers spin.
  init(_ interface: String, idle: IdleMode) {
    do throws(XDPError) {
      let directory = try InterfaceSysfs(interface: interface)
      self.directory = directory
      rxMissedAtOpen = (try? directory.number(Self.missedName)) ?? 0
      guard idle == .spin else { return }
      irqDeferral = try IRQDeferral(directory)
      remark = "busy polling"
    } catch {
      if idle == .spin { remark = IRQDeferral.advice(after: error) }
    }
  }

  var isBusyPolled: Bool { irqDeferral != nil }

  /// Frames that the NIC dropped for lack of buffers since the port opened. No socket counts them.
  var missedCount: UInt64 {
    let now: UInt64 = (try? directory?.number(Self.missedName)) ?? 0
    // Some drivers reset the counter along with the NIC.
    return now < rxMissedAtOpen ? now : now - rxMissedAtOpen
  }

  /// Restores the original interrupt settings.
  func close() { irqDeferral?.end() }
}
