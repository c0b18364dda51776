// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Wire

/// Passes host traffic from a kernel-bypass underlay to its TAP device.
enum HostTrafficStage {
  /// Moves non-overlay frames from the batch to the host, like `bpf/underlay.bpf.c`.
  static func process(
    _ batch: inout Batch, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    guard batch.count > 0, io.ports.tapSlot != PortTable.none,
      case .tap(let tap) = io.ports.driver(of: io.ports.tapSlot)
    else { return }
    // Consecutive packets usually have the same address or SPI.
    var (known, kept): (UInt64, Int) = (.max, 0)
    for row in batch.rows {
      let frame = batch.frames[row]
      let key = destination(of: frame, &io)
      if key == known || isOverlay(key, tap, snapshot) {
        known = key
        batch.frames[kept] = frame
        kept &+= 1
      } else {
        passToHost(frame, &io)
      }
    }
    batch.count = kept
  }

  @inline(never)
  private static func passToHost(_ frame: Frame, _ io: inout StageResources) {
    if frame.length < EthernetHeader.length {
      io.drop(frame, .frameTooShort)
    } else {
      io.send(frame, through: io.ports.tapSlot)
    }
  }

  /// Marks a `destination` result whose low 32 bits are an ESP SPI.
  private static var securityBit: UInt64 { 1 << 32 }

  /// Returns an `OverlayAddressTable` key for UDP or the tagged SPI for ESP. Returns 0 for other
  /// protocols, fragments and packets with options.
  @inline(__always)
  private static func destination(of frame: Frame, _ io: inout StageResources) -> UInt64 {
    guard frame.length >= 42, io.memory.word(of: frame, at: 12) & 0xFF_FFFF == 0x45_0008 else {
      return destination(overIPv6: frame, &io)
    }
    let (kind, ends) = (
      io.memory.word(of: frame, at: 20) & 0xFF00_FF3F, io.memory.word(of: frame, at: 30)
    )
    if kind == 17 << 24 { return ends & 0xFFFF_0000_FFFF_FFFF }
    return kind == 50 << 24 ? Self.securityBit | ends.byteSwapped & 0xFFFF_FFFF : 0
  }

  @inline(never)
  private static func destination(overIPv6 frame: Frame, _ io: inout StageResources) -> UInt64 {
    let head: Span<UInt8> = io.memory.bytes(of: frame)
    guard head.count >= 62, let packet = ParsedIPv6(head, frameLength: Int(frame.length)) else {
      return 0
    }
    switch packet.nextHeader {
    case IPProtocol.esp: return Self.securityBit | UInt64(head.loadUInt32(at: 54))
    case IPProtocol.udp:
      return OverlayAddressTable.key(
        of: UnderlaySocketAddress(packet.destination, port: head.loadUInt16(at: 56)))
    default: return 0
    }
  }

  @inline(never)
  private static func isOverlay(
    _ key: UInt64, _ tap: QueueHandle<TapQueue>, _ snapshot: ForwardingSnapshot
  ) -> Bool {
    guard key & Self.securityBit != 0 else { return key != 0 && tap.queue.isOverlayAddress(key) }
    return snapshot.link(ofSecurity: UInt32(truncatingIfNeeded: key)) != nil
  }
}
