// SPDX-License-Identifier: Apache-2.0

internal import CXDP
internal import Tables
internal import XDP

/// Drives the NIC of a zero-copy socket, by `need_wakeup` system calls or by busy polling.
///
/// Runs in every iteration, because a driver may set a flag just after a ring was refilled.
struct DriverWaker: BitwiseCopyable, Sendable {
  private let socketFD: CInt
  private let flags: WakeupFlags
  private let isBusyPolling: Bool
  /// The fill ring's producer index at the last RX wakeup.
  private var filledSeen: UInt32 = 0
  /// Outstanding TX descriptors at the last TX wakeup.
  private var unsentSeen: UInt32 = 0
  /// The TX ring's producer index at the last TX wakeup.
  private var publishedSeen: UInt32 = 0
  /// Iterations since the last TX wakeup.
  private var waited: UInt32 = 0

  /// Returns nil for a copy-mode socket.
  init?(_ socket: XDPSocket, isBusyPolling: Bool) {
    guard let flags = socket.wakeupFlags else { return nil }
    socketFD = socket.descriptor
    self.flags = flags
    self.isBusyPolling = isBusyPolling
  }

  /// Wakes the driver if needed and returns the number of TX wakeups. Call after publishing the TX
  /// ring.
  ///
  /// The worker may still sleep, because `poll` also wakes the driver.
  @inline(__always)
  mutating func wake(for rings: inout SocketRings) -> Int {
    // Wake only for new chunks. The kernel updates its consumer index only with the next frame, so
    // testing for a non-empty ring would wake an idle queue forever.
    if isBusyPolling || (flags.isWantedForFill && flags.fillCursor != filledSeen) {
      filledSeen = flags.fillCursor
      cxdp_wakeup_receiving(socketFD)
    }
    let unsent: UInt32 = rings.transmit.outstandingCount()
    guard unsent > 0, flags.isWantedForTransmit else { return 0 }
    waited &+= 1
    let published: UInt32 = flags.transmitCursor
    guard published != publishedSeen || unsent != unsentSeen || waited >= Self.timeout else {
      return 0
    }
    publishedSeen = published
    unsentSeen = unsent
    waited = 0
    // With busy polling, `sendto` runs only the driver's RX context. virtio_net, and igb with few
    // queues, transmit in a different one.
    if isBusyPolling { cxdp_wakeup_by_poll(socketFD) } else { _ = cxdp_wakeup(socketFD) }
    return 1
  }

  /// Iterations before a stalled driver is woken again. Each wakeup costs an interrupt, and a link
  /// without carrier stalls for a long time.
  private static var timeout: UInt32 { 256 }
}
