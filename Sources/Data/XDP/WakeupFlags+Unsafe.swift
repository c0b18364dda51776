// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import CXDP

/// Where a driver says that it rests until a system call wakes it (`XDP_USE_NEED_WAKEUP`).
///
/// Proof of safety: the words lie in a socket's rings, and are read only by who has those rings
/// (`XDPSocket.socketHalf()`), and as long.
@safe
public struct WakeupFlags: BitwiseCopyable, @unchecked Sendable {
  let fill: UnsafeMutablePointer<UInt32>
  let transmit: UnsafeMutablePointer<UInt32>
  let fillProducer: UnsafeMutablePointer<UInt32>
  let transmitProducer: UnsafeMutablePointer<UInt32>

  /// Entries that were ever published on the fill ring, modulo 2^32.
  public var fillCursor: UInt32 { unsafe cintrinsics_load_relaxed_32(fillProducer) }

  /// The same of the TX ring.
  public var transmitCursor: UInt32 { unsafe cintrinsics_load_relaxed_32(transmitProducer) }

  /// Whether it found too few chunks on the fill ring, and does not look again by itself.
  public var isWantedForFill: Bool {
    unsafe cintrinsics_load_acquire_32(fill) & UInt32(XDP_RING_NEED_WAKEUP) != 0
  }

  /// Whether it does not look at the TX ring by itself.
  public var isWantedForTransmit: Bool {
    unsafe cintrinsics_load_acquire_32(transmit) & UInt32(XDP_RING_NEED_WAKEUP) != 0
  }
}
