// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

/// A point between two stages at which a batch can be looked at.
enum PipelinePoint: BitwiseCopyable {
  /// The frames are as they came from a slot, or out of its datagrams of sleeve.
  case received(slot: UInt16)
  /// They are what stations see.
  case decapsulated
  case parsed
  case learned
  /// Policies and services have seen what a station sent.
  case filtered
  /// Their receivers are about to be looked up.
  case admitted
  case lookedUp
  /// Those of a VLAN know where they go.
  case switchedOnVLAN
  case encapsulated
}

/// Watches a batch go through the pipeline, and changes nothing of its way.
///
/// The pipeline is compiled once for each observer, so one that does nothing costs nothing.
protocol PipelineObserver {
  static func observe(_ point: PipelinePoint, in worker: inout Worker, _: ForwardingSnapshot)

  /// Has the worker carry out all verdicts.
  static func dispose(in worker: inout Worker, _: ForwardingSnapshot)
}

/// The usual observer.
enum Unobserved: PipelineObserver {
  @inline(always)
  static func observe(_ point: PipelinePoint, in worker: inout Worker, _: ForwardingSnapshot) {}

  @inline(always)
  static func dispose(in worker: inout Worker, _ snapshot: ForwardingSnapshot) {
    worker.disposeAll(snapshot: snapshot)
  }
}

/// The stages in their order; this is the only list of them.
extension Worker {
  /// Carries the batch through the stages to its frames' ends, and then those that were in its
  /// datagrams of sleeve.
  @inline(always)
  mutating func carry(_ slot: UInt16, snapshot: ForwardingSnapshot) {
    if isObserved {
      carryObserved(slot, snapshot: snapshot)
    } else {
      carry(slot, Unobserved.self, snapshot: snapshot)
    }
    if datagrams.count > 0 { unpackAll(slot, snapshot: snapshot) }
  }

  @inline(never)
  private mutating func carryObserved(_ slot: UInt16, snapshot: ForwardingSnapshot) {
    carry(slot, Observed.self, snapshot: snapshot)
  }

  @inline(always)
  private mutating func carry<Observer: PipelineObserver>(
    _ slot: UInt16, _ observer: Observer.Type, snapshot: ForwardingSnapshot
  ) {
    observer.observe(.received(slot: slot), in: &self, snapshot)
    batch.begin(from: Location(ports.port(of: slot)))
    let isFromUnderlay = ports.isUnderlay(slot)
    if isFromUnderlay {
      DecapStage.process(&batch, memory: memory, snapshot: snapshot)
      if batch.sealedCount > 0 { decryptAll(snapshot: snapshot) }
      if batch.markedRows != 0 { DecapStage.passMarks(&batch, memory: &memory) }
    }
    decide(ports.vlanRole(of: slot), isFromUnderlay: isFromUnderlay, observer, snapshot: snapshot)
    deliver(isFromUnderlay: isFromUnderlay, observer, snapshot: snapshot)
  }

  /// Carries frames on that were taken out of datagrams of sleeve.
  @inline(always)
  mutating func carryUnpacked<Observer: PipelineObserver>(
    _ slot: UInt16, _ observer: Observer.Type, snapshot: ForwardingSnapshot
  ) {
    observer.observe(.received(slot: slot), in: &self, snapshot)
    decide(.outside, isFromUnderlay: true, observer, snapshot: snapshot)
    deliver(isFromUnderlay: true, observer, snapshot: snapshot)
  }

  /// Gives every frame, which is what stations see, its receiver or its reason to be dropped.
  @inline(always)
  mutating func decide<Observer: PipelineObserver>(
    _ role: VLANRole, isFromUnderlay: Bool, _ observer: Observer.Type, snapshot: ForwardingSnapshot
  ) {
    observer.observe(.decapsulated, in: &self, snapshot)
    batch.isOneConversation =
      batch.count > ParseStage.shortBatchMax
      && ParseStage.processConversation(&batch, memory: memory, snapshot: snapshot)
    if !batch.isOneConversation { ParseStage.process(&batch, memory: memory, snapshot: snapshot) }
    guard case .outside = role else {
      observer.observe(.parsed, in: &self, snapshot)
      VLANStage.process(&batch, role, memory: memory, snapshot: snapshot)
      return observer.observe(.switchedOnVLAN, in: &self, snapshot)
    }
    if snapshot.hasGuards, !isFromUnderlay {
      IsolateStage.admit(&batch, memory: memory, snapshot: snapshot)
    }
    observer.observe(.parsed, in: &self, snapshot)
    if batch.isOneConversation {
      LearnStage.processConversation(&batch, snapshot: snapshot, reader: reader, hints: &hints)
    } else {
      LearnStage.process(&batch, snapshot: snapshot, reader: reader, hints: &hints)
    }
    observer.observe(.learned, in: &self, snapshot)
    if snapshot.hasFilter, !isFromUnderlay {
      filterEgress(snapshot: snapshot)
      observer.observe(.filtered, in: &self, snapshot)
    }
    observer.observe(.admitted, in: &self, snapshot)
    if batch.isOneConversation {
      LookUpStage.processConversation(&batch, snapshot: snapshot)
    } else {
      LookUpStage.process(&batch, snapshot: snapshot)
    }
    if snapshot.hasGuards { IsolateStage.confine(&batch, memory: memory, snapshot: snapshot) }
    if snapshot.hasFilter { filterIngress(snapshot: snapshot) }
    observer.observe(.lookedUp, in: &self, snapshot)
  }

  /// Makes decided frames fit for where they go, and ends each of them.
  @inline(always)
  mutating func deliver<Observer: PipelineObserver>(
    isFromUnderlay: Bool, _ observer: Observer.Type, snapshot: ForwardingSnapshot
  ) {
    if isFromUnderlay { mendArrivals() }
    EncapsulateStage.process(&batch, memory: &memory, snapshot: snapshot)
    if batch.relayCount > 0 { RelayStage.process(&batch, memory: &memory, snapshot: snapshot) }
    observer.observe(.encapsulated, in: &self, snapshot)
    observer.dispose(in: &self, snapshot)
  }
}
