// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import CXDP

/// The flags with which a driver requests a wakeup system call (`XDP_USE_NEED_WAKEUP`).
///
/// Proof of safety: the words lie in a socket's rings and are read only by the holder of
/// `XDPSocket.socketHalf()`, while those rings are valid.
@safe
public struct WakeupFlags: BitwiseCopyable, @unchecked Sendable {
  /// The fill ring's flags, in which the kernel sets `XDP_RING_NEED_WAKEUP`.
  let fill: UnsafeMutablePointer<UInt32>
  /// The TX ring's flags.
  let transmit: UnsafeMutablePointer<UInt32>
  let fillProducer: UnsafeMutablePointer<UInt32>
  let transmitProducer: UnsafeMutablePointer<UInt32>

  /// The fill ring's producer index.
  public var fillCursor: UInt32 { unsafe cintrinsics_load_relaxed_32(fillProducer) }

  /// The TX ring's producer index.
  public var transmitCursor: UInt32 { unsafe cintrinsics_load_relaxed_32(transmitProducer) }

  /// Whether the driver ran out of chunks and needs a wakeup to read the fill ring again.
  public var isWantedForFill: Bool {
    unsafe cintrinsics_load_acquire_32(fill) & UInt32(XDP_RING_NEED_WAKEUP) != 0
  }

  /// Whether the driver needs a wakeup to process the TX ring.
  public var isWantedForTransmit: Bool {
    unsafe cintrinsics_load_acquire_32(transmit) & UInt32(XDP_RING_NEED_WAKEUP) != 0
  }
}
