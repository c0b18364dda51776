// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Sealing
internal import Telemetry

/// Packets that wait to be sealed together, complete but for that, and then to be sent.
///
/// They leave in their order. Each is in one chunk.
struct SealingQueue: ~Copyable {
  /// What is to be sealed.
  private(set) var sealing = SealingBatch()
  /// The packets with all their headers, and where they go; nothing else in it is used.
  var packets = Batch()
  /// One bit for each of them that gets the checksum of UDP over IPv6 once it is sealed.
  var checksumRows: UInt64 = 0

  /// Packets that wait.
  @inline(__always)
  var count: Int { packets.count }

  /// Whether another one has to wait until these are gone.
  @inline(__always)
  var isFull: Bool { packets.count == Batch.capacity }

  /// Adds a packet, for which there must be room; what is sealed begins behind the first
  /// `outerLength` bytes.
  @inline(__always)
  mutating func append(
    _ packet: Frame, sealedFrom outerLength: Int, key: UInt16, isFragmentable: Bool = false,
    port: PortIndex
  ) {
    let outer = UInt32(truncatingIfNeeded: outerLength)
    var sealed = SealingBatch.Packet(
      offset: packet.address &+ outer, length: packet.length &- outer, key: key)
    sealed.isFragmentable = isFragmentable
    sealing.append(sealed)
    let row = packets.count
    packets.frames[row] = packet
    packets.verdicts[row] = .forward(Location(port))
    packets.count = row &+ 1
  }

  /// Seals all of them where they are; those that could not be will be dropped.
  mutating func seal(in memory: inout FrameMemory, with keys: FrameKeys) {
    var bytes = memory.allBytes
    keys.seal(&sealing, in: &bytes)
    for row in packets.rows where sealing.outcome(of: row) != .done {
      packets.verdicts[row] = .drop(.keyMissing)
    }
    while checksumRows != 0 {
      memory.finishOuterChecksum(of: packets.frames[checksumRows.trailingZeroBitCount])
      checksumRows &= checksumRows &- 1
    }
  }

  /// Forgets all of them.
  mutating func removeAll() {
    sealing.removeAll()
    packets.count = 0
  }
}

extension Worker {
  /// Seals and sends what waits for that; those for one port in a row are sent together.
  @inline(never)
  mutating func flushSealing() {
    guard packer.waiting.count > 0 else { return }
    packer.waiting.seal(in: &memory, with: keys)
    let end = packer.waiting.packets.rows.upperBound
    var row = 0
    while row < end {
      let sentCount = sendSealedRun(from: row)
      if sentCount == 0 { sendSealed(row) }
      row &+= max(sentCount, 1)
    }
    packer.waiting.removeAll()
  }

  /// Sends the packets from `first` on that go through the same port; returns how many were sent.
  @inline(__always)
  private mutating func sendSealedRun(from first: Int) -> Int {
    let verdict = packer.waiting.packets.verdicts[first]
    guard verdict.isForPort else { return 0 }
    let slot = ports.slot(for: Location(bits: verdict.bits).port)
    guard slot < PortTable.capacity else { return 0 }
    let count = ports.send(&packer.waiting.packets, from: first, slot, memory: &memory)
    counters.add(UInt64(count), to: WorkerCounter.sent.rawValue)
    return count
  }

  /// Sends one packet, unless it could not be sealed.
  private mutating func sendSealed(_ row: Int) {
    let packet = packer.waiting.packets.frames[row]
    let verdict = packer.waiting.packets.verdicts[row]
    if let reason = verdict.dropReason { return drop(packet, reason) }
    send(packet, to: Location(bits: verdict.bits).port)
  }
}
