// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Telemetry

/// The pipeline. This is the only place that defines the order of the stages.
extension Worker {
  /// Counts and consumes the batch just received from a slot: up to 64 frames, or one GSO packet.
  /// Returns the number of frames, counting each segment.
  @inline(__always)
  mutating func serve(_ slot: UInt16, snapshot: ForwardingSnapshot) -> Int {
    let isIntercepted: Bool = io.ports.isIntercepted(slot)
    guard batch.count > 0 || (isIntercepted && io.ports.pollFaults(slot)) else { return 0 }
    var count: Int = batch.count
    if batch.isGSO { count = countSegments(slot) }
    io.counters.begin()
    io.counters.add(count, .received)
    if isIntercepted {
      intercept(slot, snapshot: snapshot)
    } else {
      forwardBatch(slot, snapshot: snapshot)
    }
    io.counters.end()
    return count
  }

  /// Corrects the port's counters, which counted a GSO packet as one frame. Returns the segment
  /// count.
  @inline(never)
  private mutating func countSegments(_ slot: UInt16) -> Int {
    guard let offload = batch.offload else { return batch.count }
    if Arrivals.isStream(bytes: UInt64(truncatingIfNeeded: offload.dataLength), isGSO: true) {
      arrivals.hasStream = true
    }
    let (all, counted): (TransmitCounts, UInt64) = (
      offload.segments, UInt64(batch.frames[0].length)
    )
    io.ports.recordReceived(
      TransmitCounts(count: all.count &- 1, bytes: all.bytes &- counted), at: slot)
    return all.count
  }

  /// Runs all stages over the batch, and then over the frames in its sleeve datagrams.
  @inline(never)
  private mutating func forwardBatch(_ slot: UInt16, snapshot: ForwardingSnapshot) {
    if isObserved {
      forwardObserved(slot, snapshot: snapshot)
    } else {
      forwardBatch(slot, NoOpObserver.self, snapshot: snapshot)
    }
    unpackAll(slot, snapshot: snapshot)
  }

  @inline(never)
  private mutating func forwardObserved(_ slot: UInt16, snapshot: ForwardingSnapshot) {
    // A trace records single frames.
    if tracer.isArmed, let offload = batch.takeOffload() {
      return forwardSegments(offload, slot, snapshot: snapshot)
    }
    forwardBatch(slot, TraceAndMonitorObserver.self, snapshot: snapshot)
  }

  @inline(always)
  private mutating func forwardBatch<Observer: PipelineObserver>(
    _ slot: UInt16, _ observer: Observer.Type, snapshot: ForwardingSnapshot
  ) {
    let isFromUnderlay: Bool = io.ports.isUnderlay(slot)
    if isFromUnderlay, batch.isGSO { return decryptCoalesced(slot, snapshot: snapshot) }
    observer.observe(.received(slot: slot), in: &self, snapshot)
    batch.begin(from: Location(io.ports.port(of: slot)))
    if isFromUnderlay {
      DecapStage.process(&batch, memory: io.memory, snapshot: snapshot)
      if batch.encryptedCount > 0 { decrypt.process(&batch, &io, snapshot: snapshot) }
      if batch.markedRows != 0 {
        DecapStage.passMarks(&batch, memory: &io.memory, snapshot: snapshot)
      }
      if !snapshot.endToEndRules.isEmpty {
        EndToEndStage.markIndirectRows(of: &batch, snapshot: snapshot)
        if batch.indirectRows != 0 { output.endToEnd.decrypt(&batch, &io, snapshot: snapshot) }
      }
    }
    decide(
      io.ports.vlanRole(of: slot), isFromUnderlay: isFromUnderlay, observer, snapshot: snapshot)
    deliver(isFromUnderlay: isFromUnderlay, observer, snapshot: snapshot)
  }

  /// Runs the stages that assign a verdict to each decapsulated frame.
  @inline(always)
  private mutating func decide<Observer: PipelineObserver>(
    _ role: VLANRole, isFromUnderlay: Bool, _ observer: Observer.Type, snapshot: ForwardingSnapshot
  ) {
    observer.observe(.decapsulated, in: &self, snapshot)
    if isFromUnderlay, snapshot.hasLimitedHosts {
      GrantStage.admit(
        &batch, solicitations: &limitedSolicitations, memory: io.memory, snapshot: snapshot)
    }
    batch.isOneConversation =
      batch.count > ParseStage.shortBatchMax
      && ParseStage.processConversation(&batch, memory: io.memory, snapshot: snapshot)
    if !batch.isOneConversation {
      ParseStage.process(&batch, memory: io.memory, snapshot: snapshot)
    }
    guard case .outside = role else {
      observer.observe(.parsed, in: &self, snapshot)
      VLANStage.process(&batch, role, memory: io.memory, snapshot: snapshot)
      return observer.observe(.switchedOnVLAN, in: &self, snapshot)
    }
    if snapshot.hasIsolatedPorts, !isFromUnderlay {
      IsolateStage.admit(&batch, memory: &io.memory, snapshot: snapshot)
    }
    observer.observe(.parsed, in: &self, snapshot)
    if batch.isOneConversation {
      LearnStage.processConversation(
        &batch, snapshot: snapshot, reader: reader, learnEvents: &learnEvents)
    } else {
      LearnStage.process(&batch, snapshot: snapshot, reader: reader, learnEvents: &learnEvents)
    }
    observer.observe(.learned, in: &self, snapshot)
    if snapshot.hasFilter, !isFromUnderlay {
      filter.filterEgress(&batch, &io, snapshot: snapshot)
      observer.observe(.filtered, in: &self, snapshot)
    }
    observer.observe(.admitted, in: &self, snapshot)
    if batch.isOneConversation {
      LookupStage.processConversation(&batch, snapshot: snapshot)
    } else {
      LookupStage.process(&batch, snapshot: snapshot)
    }
    if snapshot.hasIsolatedPorts {
      IsolateStage.confine(&batch, memory: io.memory, snapshot: snapshot)
    }
    if !isFromUnderlay, snapshot.hasLimitedHosts {
      GrantStage.confine(&batch, memory: io.memory, snapshot: snapshot)
    }
    if snapshot.hasFilter { filter.filterIngress(&batch, &io, snapshot: snapshot) }
    if congestion.isActive {
      congestion.process(&batch, mayShorten: !isObserved, &io, snapshot: snapshot)
    }
    observer.observe(.lookedUp, in: &self, snapshot)
  }

  /// Completes checksums, encapsulates, and executes the verdicts.
  @inline(always)
  private mutating func deliver<Observer: PipelineObserver>(
    isFromUnderlay: Bool, _ observer: Observer.Type, snapshot: ForwardingSnapshot
  ) {
    // The segments of a GSO packet get their checksums and outer headers as they leave.
    if !batch.isGSO {
      if isFromUnderlay { checksums.process(&batch, &io, iterationNumber: iterationNumber) }
      if !isFromUnderlay, snapshot.endToEndRules.contains(.encrypts) {
        output.endToEnd.encrypt(&batch, &io, snapshot: snapshot)
      }
      EncapsulateStage.process(&batch, memory: &io.memory, snapshot: snapshot)
      if batch.relayCount > 0 { RelayStage.process(&batch, &io, snapshot: snapshot) }
    }
    observer.observe(.encapsulated, in: &self, snapshot)
    observer.dispose(in: &self, snapshot)
  }

  // MARK: Disposal

  /// Executes all verdicts, with one call for consecutive frames that take the same path.
  ///
  /// Frames for an encrypted link collect in sleeve datagrams or ESP packets. The flush encrypts
  /// those as one batch (`EncryptStage`), and queues them for transmission.
  @inline(__always)
  mutating func disposeAll(snapshot: ForwardingSnapshot) {
    guard !batch.isGSO else { return disposeGSO(snapshot: snapshot) }
    let end: Int = batch.rows.upperBound
    var row: Int = 0
    while row < end {
      let sentCount: Int = output.sendRun(from: row, of: &batch, &io, snapshot: snapshot)
      if sentCount == 0 { dispose(row, snapshot: snapshot) }
      row &+= sentCount == 0 ? 1 : sentCount
    }
    output.flush(&io, snapshot: snapshot)
  }

  /// Passes one frame to the stage that consumes it.
  @inline(__always)
  mutating func dispose(_ row: Int, snapshot: ForwardingSnapshot) {
    guard batch.verdicts[row].isFrame else { return disposeOther(row, snapshot: snapshot) }
    output.send(row, of: &batch, &io, snapshot: snapshot)
  }

  @inline(never)
  private mutating func disposeOther(_ row: Int, snapshot: ForwardingSnapshot) {
    if batch.verdicts[row] == .punt {
      heartbeats.puntHeartbeat(row, &batch, &io, snapshot: snapshot)
    } else {
      unpack.append(
        DecryptedDatagram(
          records: batch.frames[row], link: batch.links[row], sender: batch.senders[row],
          outerClass: batch.outerClass(ofDatagram: row)))
    }
  }

  /// Sends the GSO packet whole or straight through the cipher. Where neither is possible, its
  /// segments become frames with the packet's verdict.
  @inline(never)
  mutating func disposeGSO(snapshot: ForwardingSnapshot) {
    guard let offload = batch.takeOffload(),
      !output.send(offload, of: &batch, &io, snapshot: snapshot)
    else { return }
    let (packet, verdict): (Frame, Verdict) = (batch.frames[0], batch.verdicts[0])
    let (ingress, receiver): (Ingress, UInt64) = (Ingress(0, of: &batch), batch.destinationKeys[0])
    for first in stride(from: 0, to: offload.segmentCount, by: Batch.capacity) {
      batch.cut(packet, offload, from: first, isSummed: true, &io)
      for row in batch.rows {
        (batch.verdicts[row], batch.origins[row]) = (verdict, ingress.origin.bits)
        (batch.destinationKeys[row], batch.networks[row]) = (receiver, ingress.network)
        batch.links[row] = batch.links[0]
      }
      deliver(isFromUnderlay: false, NoOpObserver.self, snapshot: snapshot)
    }
    io.memory.give(packet)
  }

  // MARK: Packets that contain several batches

  /// Decrypts a GRO packet from the underlay, and forwards the GSO packets and frames in it.
  @inline(never)
  private mutating func decryptCoalesced(_ slot: UInt16, snapshot: ForwardingSnapshot) {
    guard let offload = batch.takeOffload() else { return }
    let packet: Frame = batch.frames[0]
    guard var joined = SleeveGROCursor(packet, offload, &io, snapshot: snapshot) else {
      return forwardSegments(offload, slot, snapshot: snapshot)
    }
    while joined.openNext(&decrypt, &io, snapshot: snapshot) {
      while joined.hasOpened {
        var relayed: RelayedEnvelopes?
        if let segments = joined.nextSegments(
          bypassesStages: !isObserved, relayed: &relayed, &unpack, &io, snapshot: snapshot)
        {
          unpackAll(slot, snapshot: snapshot)
          joined.fill(&batch, with: segments, &io, snapshot: snapshot)
          forwardUnpacked(slot, snapshot: snapshot)
        }
        unpackAll(slot, snapshot: snapshot)
        if congestion.isActive, let all = relayed {
          relayed = congestion.process(all, &io, snapshot: snapshot)
        }
        if let relayed { output.relay(relayed, &io, snapshot: snapshot) }
      }
    }
    io.memory.give(packet)
  }

  @inline(__always)
  private mutating func unpackAll(_ slot: UInt16, snapshot: ForwardingSnapshot) {
    while unpack.count > 0 {
      unpack.fill(&batch, &heartbeats, &io, snapshot: snapshot)
      forwardUnpacked(slot, snapshot: snapshot)
    }
  }

  /// Runs the stages after decryption over a batch that came out of sleeve datagrams.
  @inline(never)
  private mutating func forwardUnpacked(_ slot: UInt16, snapshot: ForwardingSnapshot) {
    guard batch.count > 0 else { return }
    if batch.markedRows != 0 {
      DecapStage.passMarks(&batch, memory: &io.memory, snapshot: snapshot)
    }
    if snapshot.hasLimitedHosts {
      GrantStage.requireEnvelopes(&batch, memory: io.memory, snapshot: snapshot)
    }
    if batch.indirectRows != 0 { output.endToEnd.decrypt(&batch, &io, snapshot: snapshot) }
    if isObserved {
      TraceAndMonitorObserver.observe(.received(slot: slot), in: &self, snapshot)
      decide(.outside, isFromUnderlay: true, TraceAndMonitorObserver.self, snapshot: snapshot)
      deliver(isFromUnderlay: true, TraceAndMonitorObserver.self, snapshot: snapshot)
    } else {
      decide(.outside, isFromUnderlay: true, NoOpObserver.self, snapshot: snapshot)
      deliver(isFromUnderlay: true, NoOpObserver.self, snapshot: snapshot)
    }
  }

  /// Segments the GSO packet in row 0 before the first stage.
  @inline(never)
  private mutating func forwardSegments(
    _ offload: GSOMetadata, _ slot: UInt16, snapshot: ForwardingSnapshot
  ) {
    let packet: Frame = batch.frames[0]
    for first in stride(from: 0, to: offload.segmentCount, by: Batch.capacity) {
      batch.cut(packet, offload, from: first, isSummed: !io.ports.isUnderlay(slot), &io)
      intercept(slot, snapshot: snapshot)
    }
    io.memory.give(packet)
  }

  // MARK: Taps and injected faults

  /// Applies the slot's tap and fault injector, if any, and forwards the remaining frames.
  @inline(never)
  private mutating func intercept(_ slot: UInt16, snapshot: ForwardingSnapshot) {
    if let offload = batch.takeOffload() {
      return forwardSegments(offload, slot, snapshot: snapshot)
    }
    switch io.ports.hostRole(of: slot) {
    case .none: break
    case .tapped: HostTrafficStage.process(&batch, &io, snapshot: snapshot)
    case .tap:
      for row in batch.rows { io.send(batch.frames[row], to: io.ports.port(of: slot)) }
      return
    }
    guard io.ports.hasFaults(slot) else {
      if batch.count > 0 { forwardBatch(slot, snapshot: snapshot) }
      return
    }
    guard batch.count > 0 || io.ports.pollFaults(slot) else { return }
    let heldBefore: Int = io.ports.heldCount(of: slot)
    io.ports.takeForFaults(slot, &batch)
    while io.ports.fillFromFaults(slot, &batch, memory: &io.memory, counters: io.counters) {
      forwardBatch(slot, snapshot: snapshot)
    }
    addHeld(io.ports.heldCount(of: slot) &- heldBefore)
    io.ports.retireFaults(slot)
  }

  /// Drops the frames held by a slot's fault injector before the queue stops.
  mutating func discardHeld(_ slot: UInt16) {
    io.counters.begin()
    addHeld(-io.ports.discardHeld(slot, memory: &io.memory, counters: io.counters))
    io.counters.end()
  }

  private mutating func addHeld(_ difference: Int) {
    heldCount &+= difference
    io.counters.add(difference, .held)
  }
}
