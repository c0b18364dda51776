// SPDX-License-Identifier: Apache-2.0

import Dataplane
import Inet
import Sealing
import Tables
import Wire

/// Encrypts and decrypts packets as a worker does, with one packet per chunk of frame memory.
package struct CipherWorkload: ~Copyable {
  package struct Options: Equatable, Sendable {
    package var form: CipherFormat
    /// The frame size in bytes.
    package var size: Int
    /// Packets per crypto batch.
    package var batch: Int
    /// The number of peers, each with its own key, used round-robin.
    package var peers: Int

    /// The outer headers of ESP packets.
    let template = VXLANTemplate(
      sourceMAC: MACAddress(bits: 0x02_00_00_00_02_01),
      destinationMAC: MACAddress(bits: 0x02_00_00_00_02_02),
      source: IPv4Address(bits: 0xC000_0201),
      destination: IPv4Address(bits: 0xC000_0202), destinationPort: PipelineTopology.vxlanPort,
      network: VirtualNetwork(bits: 0x123_ABC))

    /// The offset of the encrypted payload in a chunk.
    var textStart: Int { CipherWorkload.frameStart - form.headerLength }

    package init(form: CipherFormat, size: Int, batch: Int, peers: Int) {
      self.form = form
      self.size = size
      self.batch = batch
      self.peers = peers
    }
  }

  static let packetCount = 1024
  package static let chunkLength = MappedMemory.pageLength
  /// Where a frame begins in its chunk.
  static let frameStart = 256

  fileprivate static let length = packetCount * chunkLength

  private let keyAssignment: PacketKeyAssignment
  private var frames: FrameMemory
  private var batch: CryptoBatch

  /// Fills each chunk with a frame and creates each peer's keys.
  package init(_ options: Options) throws {
    let memory = try MappedMemory(length: CipherWorkload.length, name: "pktbench-frames")
    keyAssignment = try PacketKeyAssignment(options)
    frames = FrameMemory(memory: memory)
    batch = CryptoBatch()
    var bytes = frames.mutableBytes(at: 0, length: CipherWorkload.length)
    for packet in 0..<CipherWorkload.packetCount {
      for index in 0..<options.size {
        bytes[CipherWorkload.frameStart(packet) + index] = CipherWorkload.byte(index, of: packet)
      }
    }
  }

  private static func frameStart(_ packet: Int) -> Int {
    packet * CipherWorkload.chunkLength + CipherWorkload.frameStart
  }

  /// Returns the test pattern byte at `index` of a frame.
  private static func byte(_ index: Int, of packet: Int) -> UInt8 {
    UInt8(truncatingIfNeeded: index &* 7 &+ packet)
  }

  /// Encrypts packets and returns the number that succeeded.
  package mutating func seal(_ packets: Range<Int>) -> Int {
    keyAssignment.seal(packets, with: &batch, in: &frames)
  }

  /// Decrypts packets and parses their headers. Returns the number that are valid.
  package mutating func open(_ packets: Range<Int>) -> Int {
    keyAssignment.open(packets, with: &batch, in: &frames)
  }

  /// Whether every frame still matches the test pattern.
  mutating func hasItsFrames() -> Bool {
    let size = keyAssignment.options.size
    let memory = frames.mutableBytes(at: 0, length: CipherWorkload.length)
    for packet in 0..<CipherWorkload.packetCount {
      for index in 0..<size
      where memory[CipherWorkload.frameStart(packet) + index]
        != CipherWorkload.byte(index, of: packet)
      {
        return false
      }
    }
    return true
  }
}

/// Assigns a peer's keys to each packet, and encrypts and decrypts packets in batches.
private struct PacketKeyAssignment {
  let options: CipherWorkload.Options
  private let keys = FrameKeys()
  /// Key slots, indexed by packet.
  private let sealing: [UInt16]
  private let opening: [UInt16]

  init(_ options: CipherWorkload.Options) throws {
    var places: [(sealing: UInt16, opening: UInt16)] = []
    for peer in 0..<options.peers {
      guard let pair = options.form.keys(peer: peer), let sealing = keys.add(pair.sealing),
        let opening = keys.add(pair.opening)
      else {
        throw ScenarioError(
          .unavailable, "\(options.form.rawValue): there is no room for the keys of a peer")
      }
      places.append((sealing, opening))
    }
    self.options = options
    sealing = (0..<CipherWorkload.packetCount).map { places[$0 % options.peers].sealing }
    opening = (0..<CipherWorkload.packetCount).map { places[$0 % options.peers].opening }
  }

  func seal(
    _ packets: Range<Int>, with batch: inout CryptoBatch, in frames: inout FrameMemory
  ) -> Int {
    var memory = frames.mutableBytes(at: 0, length: CipherWorkload.length)
    var count = 0
    var packet = packets.lowerBound
    while packet < packets.upperBound {
      batch.removeAll()
      let end = min(packet &+ options.batch, packets.upperBound)
      while packet < end {
        let description = options.packet(packet, key: sealing[packet])
        options.writeHeaders(at: Int(description.offset), into: &memory)
        batch.append(description)
        packet &+= 1
      }
      keys.seal(&batch, in: &memory)
      for row in 0..<batch.count where batch.outcome(of: row) == .done { count &+= 1 }
    }
    return count
  }

  func open(
    _ packets: Range<Int>, with batch: inout CryptoBatch, in frames: inout FrameMemory
  ) -> Int {
    var memory = frames.mutableBytes(at: 0, length: CipherWorkload.length)
    var count = 0
    var packet = packets.lowerBound
    while packet < packets.upperBound {
      batch.removeAll()
      let end = min(packet &+ options.batch, packets.upperBound)
      while packet < end {
        batch.append(options.packet(packet, key: opening[packet]))
        packet &+= 1
      }
      keys.open(&batch, in: &memory)
      for row in 0..<batch.count where batch.outcome(of: row) == .done {
        if options.isWhole(at: Int(batch[row].offset), in: memory) { count &+= 1 }
      }
    }
    return count
  }
}

extension CipherWorkload.Options {
  /// Returns the crypto batch descriptor of packet `number`.
  @inline(__always)
  fileprivate func packet(_ number: Int, key: UInt16) -> CryptoBatch.Packet {
    let start = number &* CipherWorkload.chunkLength &+ textStart &- form.textOffset
    return CryptoBatch.Packet(
      offset: UInt32(truncatingIfNeeded: start),
      length: UInt32(truncatingIfNeeded: form.packetLength(frame: size)), key: key)
  }

  /// Writes a packet's headers and trailer, except for the fields set by encryption.
  @inline(__always)
  fileprivate func writeHeaders(at start: Int, into memory: inout MutableSpan<UInt8>) {
    let text = start &+ form.textOffset
    guard form == .esp else {
      SleeveFields(sender: Self.sender).encode(into: &memory, at: start)
      return SleeveRecordFields(
        source: Self.sender, destination: Self.sender,
        frameLength: UInt16(truncatingIfNeeded: size)
      ).encode(into: &memory, at: text)
    }
    let frame = text &+ form.headerLength
    var header = memory._mutatingExtracting(frame &- ESPEncapsulation.length..<frame)
    template.writeESP(into: &header, innerLength: size, sourcePort: 50_000)
    let end = frame &+ size
    var trailer = memory._mutatingExtracting(end..<end &+ form.trailerLength(frame: size))
    ESPEncapsulation.writeTrailer(into: &trailer)
  }

  /// Whether a decrypted packet contains a frame of the expected length.
  @inline(__always)
  fileprivate func isWhole(at start: Int, in memory: borrowing MutableSpan<UInt8>) -> Bool {
    if form == .esp {
      let packet = memory.span.extracting(start..<start &+ form.packetLength(frame: size))
      let opened = ParsedVXLAN(
        packet: packet, source: UnderlayAddress(template.destination),
        destination: UnderlayAddress(template.destination))
      return opened?.innerLength == size
    }
    let text = start &+ form.textOffset
    let record = SleeveRecordHeader(
      memory.span.extracting(text..<text &+ form.textLength(frame: size)))
    return record?.frameLength == size
  }

  private static var sender: PeerName { PeerName(bits: 0x02_00_00_00_00_01) }
}
