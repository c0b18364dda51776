// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Wire

extension DecapStage {
  /// Goes on with a packet of ESP that has nothing wrong and no options, in however many pieces;
  /// false if it may be anything else.
  @inline(__always)
  static func enterPlainSecurity(
    _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory
  ) -> Bool {
    let frame = batch.frames[row]
    guard frame.length >= UInt32(LeadingWords.length),
      let opened = ESPOpened(memory.leadingWords(of: frame), frameLength: Int(frame.length))
    else { return false }
    enter(opened, &batch, row)
    return true
  }

  /// Goes on with what is whole, but no UDP: with a packet of ESP, or not at all.
  static func enter(_ opening: ESPOpening, _ batch: inout Batch, _ row: Int) {
    switch opening {
    case .opened(let opened): enter(opened, &batch, row)
    case .tooShort: batch.verdicts[row] = .drop(.outerMalformed)
    case .other: batch.verdicts[row] = .drop(.outerNotUDP)
    }
  }

  /// The frame is the packet from its SPI on from here on.
  private static func enter(_ opened: ESPOpened, _ batch: inout Batch, _ row: Int) {
    guard hasPieces(batch.frames[row], from: opened.offset, length: opened.length) else {
      batch.verdicts[row] = .drop(.outerMalformed)
      return
    }
    batch.frames[row].address &+= UInt32(truncatingIfNeeded: opened.offset)
    batch.frames[row].length = UInt32(truncatingIfNeeded: opened.length)
    batch.senders[address: row] = opened.source
    batch.associations[row] = SecurityAssociation(
      address: opened.destination, identifier: opened.identifier)
    batch.verdicts[row] = .decrypt
    batch.sealedCount &+= 1
  }
}

extension DecapStage {
  /// Goes on with a datagram of sleeve, if that is what came: the frame is its payload from here
  /// on.
  static func enterSleeve(
    _ batch: inout Batch, _ row: Int, _ memory: borrowing FrameMemory, _ overlays: OverlayView
  ) -> Bool {
    overlays.sleevePort != 0
      && enterSleeve(datagram(batch.frames[row], in: memory), &batch, row, overlays)
  }

  /// The same with the row's datagram, if it has one.
  @inline(__always)
  static func enterSleeve(
    _ opened: UDPOpened?, _ batch: inout Batch, _ row: Int, _ overlays: OverlayView
  ) -> Bool {
    let frame = batch.frames[row]
    guard overlays.sleevePort != 0, let opened, opened.destinationPort == overlays.sleevePort
    else { return false }
    guard hasPieces(frame, from: opened.payloadOffset, length: opened.payloadLength) else {
      batch.verdicts[row] = .drop(.outerMalformed)
      return true
    }
    batch.frames[row].address &+= UInt32(truncatingIfNeeded: opened.payloadOffset)
    batch.frames[row].length = UInt32(truncatingIfNeeded: opened.payloadLength)
    batch.senders[row] = opened.source
    batch.verdicts[row] = .unpack
    batch.sealedCount &+= 1
    return true
  }

  /// A whole UDP datagram; of a chain the headers have no options.
  @inline(__always)
  private static func datagram(_ frame: Frame, in memory: borrowing FrameMemory) -> UDPOpened? {
    if frame.length >= UInt32(LeadingWords.length),
      let opened = UDPOpened(memory.leadingWords(of: frame), frameLength: Int(frame.length))
    {
      return opened
    }
    return frame.isChained ? nil : UDPOpened(memory.bytes(of: frame))
  }
}
