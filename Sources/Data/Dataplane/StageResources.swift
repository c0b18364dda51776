// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Telemetry
internal import Wire

/// The resources that a worker's stages share: frame memory, ports and counters.
///
/// `send` and `drop` consume a frame and count its outcome. Pass this value, batches and stages
/// `inout` even to read them: the compiler may copy kilobytes for a borrowed argument.
struct StageResources: ~Copyable {
  var memory: FrameMemory
  let ports: PortTable
  let counters: CounterBlock
  let transmitDrops: TransmitDropTable
  /// Rings to and from the other workers.
  var handoff: HandoffRings
  /// Holds a chained packet contiguously; no stage keeps data here between calls.
  var scratch = ScratchMemory()
  /// Shared because stages create frames that are in no batch, and captures must include them.
  var watcher: TrafficMonitor
  let worker: Int
  /// Shared because envelopes get their lane before they are encrypted.
  var lanes: LaneSelector
  var meter: QueueMeter
  /// The frames for a port whose queue is moving to this worker.
  var parked = PendingTransmitFrames()

  @inline(__always)
  mutating func drop(_ frame: Frame, _ reason: DropReason) {
    counters.add(1, dropped: reason)
    memory.give(frame)
  }

  /// Sends the frames from `first` on that go through the same port; returns how many were sent.
  @inline(__always)
  mutating func sendRun(of batch: inout Batch, from first: Int) -> Int {
    let verdict = batch.verdicts[first]
    guard verdict.isForPort else { return 0 }
    let slot = ports.slot(for: Location(bits: verdict.bits).port)
    guard slot < PortTable.capacity else { return 0 }
    let count = ports.send(&batch, from: first, slot, memory: &memory)
    counters.add(count, .sent)
    return count
  }

  /// Sends a frame to a port, or drops it if it exceeds the port's MTU.
  @inline(__always)
  mutating func send(_ frame: Frame, to port: PortIndex) {
    let slot = ports.slot(for: port)
    guard slot < PortTable.capacity else { return sendElsewhere(frame, to: port) }
    send(frame, through: slot)
  }

  @inline(__always)
  mutating func send(_ frame: Frame, through slot: UInt16) {
    guard frame.length <= ports.frameLengthMax(of: slot) else {
      return drop(frame, .tooLongForPort, for: ports.port(of: slot))
    }
    if let reason = ports.send(frame, slot, memory: &memory) {
      return drop(frame, reason, for: ports.port(of: slot))
    }
    counters.add(1, .sent)
  }

  /// Returns whether the outer UDP checksum must be computed in software. For IPv6, packet and
  /// UDP sockets offload it.
  @inline(__always)
  mutating func needsChecksum(_ hop: SleeveHop) -> Bool {
    guard hop.template.isIPv6 else { return TraversalPorts.hasChecksum(hop.template) }
    let slot: UInt16 = ports.slot(for: hop.port)
    guard slot < PortTable.capacity else { return true }
    switch ports.driver(of: slot) {
    case .afPacket, .udp: return false
    default: return true
    }
  }

  /// Sends a finished sleeve datagram, computing its UDP checksum if needed.
  @inline(__always)
  mutating func send(_ datagram: Frame, by hop: SleeveHop) {
    if needsChecksum(hop) { memory.finishOuterChecksum(of: datagram) }
    send(datagram, to: hop.port)
  }

  // MARK: Other workers

  /// Hands a frame to another worker because this one has no queue for the port.
  @inline(never)
  mutating func sendElsewhere(_ frame: Frame, to port: PortIndex) {
    let carrier = ports.slot(for: port)
    guard carrier != PortTable.none else { return drop(frame, .portGone) }
    guard carrier != PortTable.parking else { return park(frame) }
    let worker = carrier & ~PortTable.carrierBit
    guard worker != PortTable.noCarrier else { return drop(frame, .linkDown, for: port) }
    guard handoff.send(frame, to: Int(worker), port: port.number, from: memory) else {
      return drop(frame, .handOverRingFull, for: port)
    }
    counters.add(1, .handedOver)
    memory.give(frame)
  }

  /// Sends up to one batch of handed-off frames from each other worker. Returns the frame count.
  @inline(never)
  mutating func takeOver() -> Int {
    var count = 0
    var ready: UInt64 = handoff.takeReadyPeers()
    while ready != 0 {
      let place: Int = ready.trailingZeroBitCount
      ready &= ready &- 1
      let before = count
      var lastPort: UInt16 = 0
      counters.begin()
      while count &- before < Batch.capacity, let handed = handoff.next(at: place, into: &memory) {
        counters.add(1, .takenOver)
        sendHanded(handed)
        lastPort = handed.port
        count &+= 1
      }
      counters.end()
      handoff.release(at: place)
      let slot: UInt16 = ports.slot(for: PortIndex(lastPort))
      if count > before, slot < PortTable.capacity { meter.charge(slot) }
    }
    return count
  }

  private mutating func sendHanded(_ handed: HandoffFrame) {
    guard let frame = handed.frame else {
      return counters.add(1, dropped: .noFrameForCopy)
    }
    let slot = ports.slot(for: PortIndex(handed.port))
    guard slot < PortTable.capacity else {
      // Frames are never handed off twice, even if the port was removed in the meantime.
      return slot == PortTable.parking ? park(frame) : drop(frame, .portGone)
    }
    send(frame, through: slot)
  }
}

/// Typed accessors for a worker's counters.
extension CounterBlock {
  /// The frames that the worker has copied or generated.
  @inline(__always)
  var createdCount: UInt64 {
    value(at: WorkerCounter.copied.rawValue) &+ value(at: WorkerCounter.generated.rawValue)
  }

  @inline(__always)
  func add(_ count: Int, _ counter: WorkerCounter) {
    add(UInt64(truncatingIfNeeded: count), to: counter.rawValue)
  }

  /// Counts packets that have each waited about `wait` nanoseconds.
  func add(wait: UInt64, packetCount: UInt64, in queue: QueueKind) {
    add(packetCount, to: queue.packetsIndex)
    add(wait &* packetCount / 1000, to: queue.waitIndex)
  }

  @inline(__always)
  func add(_ count: Int, dropped reason: DropReason) {
    add(UInt64(truncatingIfNeeded: count), to: WorkerCounter.index(of: reason))
  }
}
