// SPDX-License-Identifier: Apache-2.0

internal import CXDP
internal import Tables
internal import XDP

/// Keeps the NIC's driver of a zero-copy socket going: wakes it where it asks for that, or runs it
/// on the worker's core (busy polling).
///
/// It looks in every breath, as a driver may raise a flag just after a ring was given entries.
struct DriverWaker: BitwiseCopyable, Sendable {
  private let descriptor: CInt
  private let flags: WakeupFlags
  private let isBusyPolling: Bool
  /// The fill ring's cursor when the driver was last woken for it.
  private var filledSeen: UInt32 = 0
  /// Frames that it had not taken from the TX ring when it was last woken for that.
  private var unsentSeen: UInt32 = 0
  /// The ring's cursor at that time.
  private var publishedSeen: UInt32 = 0
  /// Breaths since then.
  private var waited: UInt32 = 0

  /// Nil for a socket that copies.
  init?(_ socket: XDPSocket, isBusyPolling: Bool) {
    guard let flags = socket.wakeupFlags else { return nil }
    descriptor = socket.descriptor
    self.flags = flags
    self.isBusyPolling = isBusyPolling
  }

  /// Ends a breath, after the TX ring was published; returns how many calls made the driver send.
  ///
  /// It never keeps the worker awake: `poll`, in which that sleeps, wakes the driver as well.
  @inline(__always)
  mutating func wake(for rings: inout SocketRings) -> Int {
    // Only for new chunks. That some are on the ring says nothing: the kernel tells how many it has
    // taken only with the next frame, and a silent queue would be woken without end.
    if isBusyPolling || (flags.isWantedForFill && flags.fillCursor != filledSeen) {
      filledSeen = flags.fillCursor
      cxdp_wakeup_receiving(descriptor)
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
    // For a socket that busy-polls, `sendto` only runs the half of the driver that receives, and
    // virtio_net, or igb with few queues, sends in another.
    if isBusyPolling { cxdp_wakeup_by_poll(descriptor) } else { _ = cxdp_wakeup(descriptor) }
    return 1
  }

  /// Breaths after which a driver that was woken and has taken nothing is woken again: each time
  /// costs an interrupt, and without a carrier it takes nothing for long.
  private static var timeout: UInt32 { 256 }
}
