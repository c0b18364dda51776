// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Telemetry
internal import Wire

/// Frames between an underlay and its tap; they pass no stage.
extension Worker {
  /// Sends the batch, which the host has sent into the tap, out of the underlay; returns how many
  /// frames it had.
  mutating func passFromHost(_ slot: UInt16) -> Int {
    guard batch.count > 0 else { return 0 }
    counters.begin()
    counters.add(UInt64(batch.count), to: WorkerCounter.received.rawValue)
    for row in batch.rows { send(batch.frames[row], to: ports.port(of: slot)) }
    counters.end()
    return batch.count
  }

  /// Takes what is not the overlay's out of the underlay's batch and gives it to the host, as
  /// `bpf/underlay.bpf.c` does on an interface; returns how many frames that were.
  mutating func passToHost(snapshot: ForwardingSnapshot) -> Int {
    guard batch.count > 0, ports.tapSlot != PortTable.none,
      case .tap(let tap) = ports.driver(of: ports.tapSlot)
    else { return 0 }
    // Packets in a row are mostly for one address, or of one association.
    var (known, kept): (UInt64, Int) = (.max, 0)
    for row in batch.rows {
      let frame = batch.frames[row]
      let key = destination(of: frame)
      if key == known || isOverlay(key, tap, snapshot) {
        known = key
        batch.frames[kept] = frame
        kept &+= 1
      } else {
        passToHost(frame)
      }
    }
    defer { batch.count = kept }
    return batch.count &- kept
  }

  @inline(never)
  private mutating func passToHost(_ frame: Frame) {
    counters.begin()
    counters.add(1, to: WorkerCounter.received.rawValue)
    if frame.length < EthernetHeader.length {
      drop(frame, .frameTooShort)
    } else {
      send(frame, through: ports.tapSlot)
    }
    counters.end()
  }

  /// Set in the `destination` of ESP, whose low half is the SPI.
  private static var securityBit: UInt64 { 1 << 32 }

  /// For UDP a key of the `OverlayAddressTable`, for ESP its SPI; 0 for all else, and for what has
  /// options or is a fragment.
  @inline(__always)
  private mutating func destination(of frame: Frame) -> UInt64 {
    guard frame.length >= 42, memory.word(of: frame, at: 12) & 0xFF_FFFF == 0x45_0008 else {
      return destination(overIPv6: frame)
    }
    let (kind, ends) = (
      memory.word(of: frame, at: 20) & 0xFF00_FF3F, memory.word(of: frame, at: 30)
    )
    if kind == 17 << 24 { return ends & 0xFFFF_0000_FFFF_FFFF }
    return kind == 50 << 24 ? Self.securityBit | ends.byteSwapped & 0xFFFF_FFFF : 0
  }

  @inline(never)
  private mutating func destination(overIPv6 frame: Frame) -> UInt64 {
    let head: Span<UInt8> = memory.bytes(of: frame)
    guard head.count >= 62, let packet = IPv6Opened(head, frameLength: Int(frame.length)) else {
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
  private mutating func isOverlay(
    _ key: UInt64, _ tap: QueueHandle<TapQueue>, _ snapshot: ForwardingSnapshot
  ) -> Bool {
    guard key & Self.securityBit != 0 else { return key != 0 && tap.queue.isOverlayAddress(key) }
    return snapshot.link(ofSecurity: UInt32(truncatingIfNeeded: key)) != nil
  }
}
