// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Sealing

/// The sealed packets of a batch while they are opened together, of ESP and of sleeve.
struct SealedArrivals: ~Copyable {
  /// What is opened, in the worker's memory.
  var packets = SealingBatch()
  /// By place in `packets`: the batch's row.
  private var rows = [64 of UInt8](repeating: 0)

  /// How many there are.
  @inline(__always)
  var count: Int { packets.count }

  /// Adds the packet in a row, which is in one chunk.
  @inline(__always)
  mutating func append(_ frame: Frame, row: Int, keys: LinkKeys) {
    var packet = SealingBatch.Packet(
      offset: frame.address, length: frame.length, key: keys.opening)
    packet.formerKey = keys.formerOpening
    rows[packets.count] = UInt8(truncatingIfNeeded: row)
    packets.append(packet)
  }

  /// The batch's row of the packet at a place.
  @inline(__always)
  func row(at place: Int) -> Int { Int(rows[place]) }

  /// Forgets all of them.
  @inline(__always)
  mutating func removeAll() { packets.removeAll() }
}

/// What opens the packets of a link.
struct LinkKeys: BitwiseCopyable {
  let opening: UInt16
  let formerOpening: UInt16

  /// None.
  init() {
    opening = FrameKeys.none
    formerOpening = FrameKeys.none
  }

  /// The keys of a link's record.
  @inline(__always)
  init(_ record: EndpointRecord) {
    opening = record.opening
    formerOpening = record.formerOpening
  }
}

extension Worker {
  /// Opens the batch's packets of ESP (`Verdict.decrypt`) and datagrams of sleeve
  /// (`Verdict.unpack`), all of them together, before any stage sees what is in them.
  ///
  /// What was in a packet of ESP goes on as what came from the mesh by VXLAN. A datagram of sleeve,
  /// sealed or in clear, is its records from here on. What does not open is dropped.
  @inline(never)
  mutating func decryptAll(snapshot: ForwardingSnapshot) {
    arrivals.removeAll()
    var link = SecurityLink()
    for row in batch.rows {
      if batch.verdicts[row] == .decrypt {
        gatherPacket(row, &link, snapshot: snapshot)
      } else if batch.verdicts[row] == .unpack {
        gatherDatagram(row, snapshot: snapshot)
      }
    }
    guard arrivals.count > 0 else { return }
    Worker.open(&arrivals, in: &memory, keys)
    for place in 0..<min(arrivals.count, SealingBatch.capacity) {
      let row = arrivals.row(at: place)
      let outcome = arrivals.packets.outcome(of: place)
      if batch.verdicts[row] == .decrypt {
        endPacket(row, outcome, snapshot: snapshot)
      } else {
        endDatagram(row, outcome)
      }
    }
  }

  @inline(__always)
  private static func open(
    _ arrivals: inout SealedArrivals, in memory: inout FrameMemory, _ keys: FrameKeys
  ) {
    var bytes = memory.allBytes
    keys.open(&arrivals.packets, in: &bytes)
  }
}
