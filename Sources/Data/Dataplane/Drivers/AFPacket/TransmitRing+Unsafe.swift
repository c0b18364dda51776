// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Glibc

/// An unowned handle to a `PACKET_TX_RING`, from which the NIC reads GSO packets without a copy.
///
/// The kernel releases a slot early if a qdisc or driver orphans the packet. The slot's next
/// content can then reach the wire, so slots must never hold plaintext.
///
/// Proof of safety: the `AFPacketQueueOwner` closes the ring after its worker has released the
/// queue. The C functions check that a packet fits its slot, and the slot's header and the packet's
/// headers cover a lent buffer's headroom.
@safe
struct TransmitRing: BitwiseCopyable, @unchecked Sendable {
  private let ring: OpaquePointer

  init(on request: PortRequest) throws(EngineFailure) {
    guard let ring = unsafe clinux_open_transmit_ring(Int32(clamping: request.interfaceIndex))
    else {
      let cause = unsafe String(cString: strerror(errno))
      throw EngineFailure(
        "cannot map a transmit ring for \(request.interface): \(cause); "
          + "set underlay.transmit_ring = false")
    }
    unsafe self.ring = ring
  }

  func close() { unsafe clinux_close_transmit_ring(ring) }

  /// Returns the memory for the next packet's payload, or nil if the ring is full or the packet is
  /// too long.
  func lend(_ count: Int, after headerLength: Int) -> BorrowedBuffer? {
    guard let start = unsafe clinux_transmit_ring_payload(ring, headerLength, count) else {
      return nil
    }
    return unsafe BorrowedBuffer(start: start, count: count)
  }

  /// Returns false if the payload is not in the lent buffer, or if the kernel rejects the packet.
  func send(_ message: UnsafePointer<clinux_sent_segment>, _ vectors: UnsafePointer<iovec>) -> Bool
  {
    unsafe clinux_transmit_ring_send(ring, vectors, message)
  }
}
