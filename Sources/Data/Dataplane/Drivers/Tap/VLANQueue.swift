// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Wire
internal import XDP

/// Puts the queue of a kernel-bypass underlay on an IEEE 802.1Q VLAN.
///
/// Tags are removed after the driver receives and added before it sends, so neither the stages nor
/// the tap see one, and an underlay without a VLAN runs none of this code.
struct VLANQueue: WorkerQueue {
  let driver: QueueDriverDispatch
  /// The VLAN ID.
  let number: UInt16

  private static var tagLength: UInt32 { 4 }
  private static var tagType: UInt16 { 0x8100 }
  /// The length of both MAC addresses, which the tag follows.
  private static var addressesLength: Int { 12 }

  @inline(never)
  mutating func receive(
    into batch: inout Batch, memory: inout FrameMemory, losses: DriverDropCounter
  ) -> UInt64? {
    guard driver.receive(into: &batch, memory: &memory, losses: losses) != nil else { return nil }
    var (kept, bytes): (Int, UInt64) = (0, 0)
    for row in batch.rows {
      let frame: Frame = batch.frames[row]
      guard hasOwnTag(memory.bytes(of: frame)) else {
        memory.give(frame)
        continue
      }
      batch.frames[kept] = removeTag(from: frame, &memory)
      bytes &+= UInt64(batch.frames[kept].length)
      kept &+= 1
    }
    if kept < batch.count { losses.add(batch.count &- kept, .otherVLAN) }
    batch.count = kept
    return bytes
  }

  @inline(never)
  mutating func transmit(
    _ run: TransmitRun, of batch: inout Batch, memory: inout FrameMemory
  ) -> TransmitCounts {
    var end: Int = run.first
    while end < batch.rows.upperBound, run.has(end, of: &batch), canTag(batch.frames[end]) {
      batch.frames[end] = addTag(to: batch.frames[end], &memory)
      end &+= 1
    }
    // An untagged frame behind the run could fit the raised limit, so the driver must not see one.
    let count: Int = batch.count
    batch.count = end
    let tagged = TransmitRun(
      first: run.first, verdict: run.verdict,
      limit: min(run.limit &+ Self.tagLength, Frame.singleBufferLengthMax &+ 1))
    var sent: TransmitCounts = driver.transmit(tagged, of: &batch, memory: &memory)
    batch.count = count
    sent.bytes &-= UInt64(truncatingIfNeeded: sent.count) &* UInt64(Self.tagLength)
    for row in run.first..<end {
      let frame: Frame = batch.frames[row]
      batch.frames[row] =
        row < run.first &+ sent.count ? Self.untagged(frame) : removeTag(from: frame, &memory)
    }
    return sent
  }

  @inline(never)
  mutating func transmit(_ frame: Frame, memory: inout FrameMemory) -> DropReason? {
    guard canTag(frame) else { return .tooLongForPort }
    let tagged: Frame = addTag(to: frame, &memory)
    guard let refusal: DropReason = driver.transmit(tagged, memory: &memory) else { return nil }
    _ = removeTag(from: tagged, &memory)
    return refusal
  }

  @inline(never)
  mutating func flush(memory: inout FrameMemory) -> FlushResult { driver.flush(memory: &memory) }

  @inline(never)
  mutating func notice(_ event: QueueEvent, memory: inout FrameMemory) {
    driver.notice(event, memory: &memory)
  }

  var isQuiet: Bool {
    @inline(never) get { driver.isQuiet }
  }

  var holdsFrames: Bool {
    @inline(never) get { driver.holdsFrames }
  }

  @inline(never)
  func leaveWorker() { driver.leaveWorker() }

  /// Ignores the tag's priority and drop eligibility.
  @inline(__always)
  private func hasOwnTag(_ head: Span<UInt8>) -> Bool {
    head.count >= EthernetHeader.length &+ Int(Self.tagLength)
      && head.loadUInt16(at: Self.addressesLength) == Self.tagType
      && head.loadUInt16(at: Self.addressesLength &+ 2) & 0xFFF == number
  }

  @inline(__always)
  private func canTag(_ frame: Frame) -> Bool {
    Int(frame.address) % UMEM.chunkLength >= Int(Self.tagLength)
      && frame.headLength >= Self.addressesLength
      && frame.length <= Frame.lengthMax &- Int(Self.tagLength)
  }

  @inline(__always)
  private func addTag(to frame: Frame, _ memory: inout FrameMemory) -> Frame {
    let tagged = Frame(
      address: frame.address &- Self.tagLength, length: frame.length &+ Self.tagLength)
    var head = memory.mutableBytes(at: tagged.address, length: 16)
    for place in 0..<Self.addressesLength { head[place] = head[place &+ Int(Self.tagLength)] }
    head.store(Self.tagType, at: Self.addressesLength)
    head.store(number, at: Self.addressesLength &+ 2)
    return tagged
  }

  @inline(__always)
  private func removeTag(from frame: Frame, _ memory: inout FrameMemory) -> Frame {
    var head = memory.mutableBytes(at: frame.address, length: 16)
    for place in (0..<Self.addressesLength).reversed() {
      head[place &+ Int(Self.tagLength)] = head[place]
    }
    return Self.untagged(frame)
  }

  @inline(__always)
  private static func untagged(_ frame: Frame) -> Frame {
    Frame(address: frame.address &+ tagLength, length: frame.length &- tagLength)
  }
}

extension OpenPort {
  /// Wraps a queue of a kernel-bypass underlay that has a VLAN, and returns any other as it is.
  func onUnderlayVLAN(_ owner: any QueueOwner) -> any QueueOwner {
    hostRole == .tapped && request.tag != 0 ? VLANQueueOwner(owner, number: request.tag) : owner
  }
}

final class VLANQueueOwner: QueueOwner {
  private let owner: any QueueOwner
  private let memory: QueueMemory<VLANQueue>

  init(_ owner: any QueueOwner, number: UInt16) {
    self.owner = owner
    memory = QueueMemory(VLANQueue(driver: owner.driver, number: number))
  }

  var driver: QueueDriverDispatch { .vlan(memory.handle) }
  var capabilities: QueueCapabilities { owner.capabilities }
  var kernelDrops: KernelDrops { owner.kernelDrops }

  func prepare(for host: WorkerHandle) throws(EngineFailure) { try owner.prepare(for: host) }
  func close() { owner.close() }
}
