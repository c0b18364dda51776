// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Wire

// Under load most batches are one conversation: all frames have the same origin and MAC addresses.
// Parse, learn and lookup then run only for the first frame. Stages that read past the Ethernet
// header still see every frame.

extension ParseStage {
  /// Batches up to this size skip the optimisation, because the worker has time to spare.
  static var shortBatchMax: Int { 16 }

  /// Parses only the first frame if all have the same origin and MAC addresses, and returns whether
  /// it did. Mixed batches usually fail at the second frame.
  @inline(never)
  static func processConversation(
    _ batch: inout Batch, memory: borrowing FrameMemory, snapshot: ForwardingSnapshot
  ) -> Bool {
    let (first, origin, count) = (batch.frames[0], batch.origins[0], batch.count)
    guard first.length >= EthernetHeader.length else { return false }
    let (front, back) = (memory.word(of: first, at: 0), memory.word(of: first, at: 4))
    for row in batch.rows {
      let frame = batch.frames[row]
      guard batch.verdicts[row] == .undecided, batch.origins[row] == origin,
        frame.length >= EthernetHeader.length, memory.word(of: frame, at: 0) == front,
        memory.word(of: frame, at: 4) == back
      else { return false }
    }
    batch.count = 1
    process(&batch, memory: memory, snapshot: snapshot)
    batch.count = count
    guard batch.verdicts[0] == .undecided else { return false }
    let (source, destination) = (batch.sourceKeys[0], batch.destinationKeys[0])
    let (sourceHome, destinationHome) = (batch.sourceHomes[0], batch.destinationHomes[0])
    for row in batch.rows {
      (batch.sourceKeys[row], batch.destinationKeys[row]) = (source, destination)
      (batch.sourceHomes[row], batch.destinationHomes[row]) = (sourceHome, destinationHome)
    }
    return true
  }
}

extension LearnStage {
  /// Learns from the first frame of a batch whose frames share their origin and MAC addresses.
  @inline(never)
  static func processConversation(
    _ batch: inout Batch, snapshot: ForwardingSnapshot, reader: borrowing SnapshotReader,
    learnEvents: inout LearnEventSender
  ) {
    let count = batch.count
    if batch.verdicts[0].isByAddress { batch.count = 1 }
    process(&batch, snapshot: snapshot, reader: reader, learnEvents: &learnEvents)
    batch.count = count
  }
}

extension LookupStage {
  /// Looks up the first frame and applies its verdict to all undecided frames.
  @inline(never)
  static func processConversation(_ batch: inout Batch, snapshot: ForwardingSnapshot) {
    guard batch.verdicts[0] == .undecided else { return process(&batch, snapshot: snapshot) }
    let count = batch.count
    batch.count = 1
    process(&batch, snapshot: snapshot)
    batch.count = count
    let verdict = batch.verdicts[0]
    for row in batch.rows {
      batch.verdicts[row] = batch.verdicts[row] == .undecided ? verdict : batch.verdicts[row]
    }
  }
}
