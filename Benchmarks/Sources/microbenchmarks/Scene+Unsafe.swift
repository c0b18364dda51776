// SPDX-License-Identifier: Apache-2.0

internal import Dataplane
internal import Forwarding
internal import Tables
internal import XDP

/// The inputs of a pipeline stage: frame memory, a batch and a snapshot.
///
/// Proof of safety: frames are written to chunks taken from `memory` and fit after the headroom.
/// Retaining `reader` and `fabric` keeps the snapshot valid.
struct Scene: ~Copyable {
  var batch: Batch
  var memory: FrameMemory
  var learnEvents: LearnEventSender
  let reader: SnapshotReader
  let snapshot: ForwardingSnapshot
  private let fabric: Fabric
  private let frameBytes: MappedMemory
  private let learnRing: RingMemory<MACLearnEvent>
  /// The frame descriptors as received, before any stage.
  let arrived: [Frame]

  /// Builds a batch, which is encapsulated if the senders are at the remote endpoint.
  init(
    frames: Int, stations: Int = 1024, senders: Location = Location(Fabric.firstPort),
    receivers: Location = Fabric.endpoint
  ) throws {
    let fabric = try Fabric(stations: stations, senders: senders, receivers: receivers)
    let frameBytes = try MappedMemory(length: 256 * UMEM.chunkLength, name: "weft-benchmark")
    var memory = FrameMemory(memory: frameBytes)
    var arrived: [Frame] = []
    for index in 0..<frames {
      guard let chunk = memory.take() else { throw Fabric.Refused() }
      let bytes = fabric.frame(index, length: 64, isOuter: senders.isEndpoint)
      let address = Int(chunk) + UMEM.headroom
      unsafe (frameBytes.base + address).copyMemory(from: bytes, byteCount: bytes.count)
      arrived.append(Frame(address: UInt32(address), length: UInt32(bytes.count)))
    }
    let learnRing = try RingMemory<MACLearnEvent>(capacity: 64, name: "weft-benchmark")
    batch = Batch()
    self.frameBytes = frameBytes
    self.learnRing = learnRing
    self.arrived = arrived
    self.memory = memory
    learnEvents = LearnEventSender(ring: learnRing.producerHalf())
    reader = SnapshotReader(memory: fabric.memory, worker: 0)
    reader.goOnline()
    snapshot = reader.refresh()
    self.fabric = fabric
    batch.count = frames
    reset(origin: senders)
  }

  /// Restores the batch to its state before the first stage.
  mutating func reset(origin: Location) {
    for index in 0..<batch.count {
      batch.frames[index] = arrived[index]
      batch.verdicts[index] = .undecided
      batch.origins[index] = origin.bits
    }
  }

  /// Whether the MAC table maps each frame's source address to the frame's origin.
  var areSendersKnown: Bool {
    (0..<batch.count).allSatisfy { index in
      let value = snapshot.stations.value(for: batch.sourceKeys[index])
      return MACTableEntry(value: value).location.bits == batch.origins[index]
    }
  }

  func hasVerdict(_ verdict: Verdict) -> Bool {
    (0..<batch.count).allSatisfy { batch.verdicts[$0] == verdict }
  }
}
