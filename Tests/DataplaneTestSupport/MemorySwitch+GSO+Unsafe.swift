// SPDX-License-Identifier: Apache-2.0

import CLinux
@testable import Dataplane
package import Forwarding

/// Offload metadata of a packet socket message (`struct virtio_net_hdr`).
package struct OffloadHeader {
  /// Bit 0: the checksum is partial.
  package var flags: UInt8 = 1
  /// GSO type: 0 for none, 1 for TCP over IPv4, 4 for TCP over IPv6, 5 for UDP.
  package var kind: UInt8 = 1
  /// Bytes of data in each segment.
  package var size: UInt16 = 1000
  /// The offset at which checksumming starts.
  package var start: UInt16 = 34
  /// The offset of the checksum field from `start`.
  package var offset: UInt16 = 16

  /// Defaults to TCP over IPv4 without options.
  package init() {}
}

extension MemorySwitch {
  /// Injects a packet socket message as the punt path would; returns the sent frames by port.
  package func pass(
    _ bytes: [UInt8], _ header: OffloadHeader, into port: PortIndex
  ) -> [PortIndex: [[UInt8]]] {
    let told = clinux_offloads(
      flags: header.flags, kind: header.kind, header_length: 0, size: header.size,
      checksum_start: header.start, checksum_offset: header.offset)
    let slot = channels.ports.slot(for: port)
    var decoder = PacketDecoder(isUnderlay: port == Self.underlay)
    var left: [PortIndex: [[UInt8]]] = [:]
    var isDrawn = false
    while !isDrawn {
      isDrawn = worker.serve(bytes, told, from: &decoder, at: slot)
      worker.runIteration(times: 1)
      left.merge(drain(), uniquingKeysWith: +)
      worker.runIteration(times: 1)
    }
    return left
  }
}

extension Worker {
  fileprivate mutating func serve(
    _ bytes: [UInt8], _ header: clinux_offloads, from decoder: inout PacketDecoder, at slot: UInt16
  ) -> Bool {
    batch.count = 0
    let losses = io.ports.losses(of: slot)
    var buffer = [UInt8](repeating: 0xEE, count: BorrowedBuffer.headroom) + bytes
    return unsafe buffer.withUnsafeMutableBufferPointer { buffer in
      let borrowed = unsafe BorrowedBuffer(
        start: buffer.baseAddress.unsafelyUnwrapped + BorrowedBuffer.headroom, count: bytes.count)
      let isDrawn = decoder.draw(borrowed, header, &batch, &io.memory, losses)
      _ = serve(slot, snapshot: reader.refresh())
      return isDrawn
    }
  }
}
