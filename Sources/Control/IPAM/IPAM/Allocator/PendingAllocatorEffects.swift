// SPDX-License-Identifier: Apache-2.0

public import Inet

/// An action that the allocator's caller must perform.
///
/// Effects after a `save` must wait until it is durable. Consecutive saves form one transaction.
public enum AllocatorEffect: Sendable, Hashable {
  case save(AllocatorStateChange)
  /// Broadcast a gossip payload.
  case sendToAll([UInt8])
  /// Unicast a gossip payload.
  case sendGossip(PeerName, [UInt8])
  /// Complete the request with this ID.
  case answer(UInt64, Result<IPv4Prefix, AddressError>)
}

/// The allocator's output, buffered until `takeEffects`.
struct PendingAllocatorEffects: Sendable {
  enum Message: Hashable {
    /// Sends our full IPAM state to the peer.
    case state(PeerName)
    case request(PeerName, AddressRange)
    case refusal(PeerName, AddressRange)
  }

  var saves: [AllocatorStateChange] = []
  /// Whether our state has changed and must be broadcast.
  var isNew = false
  var messages: [Message] = []
  var answers: [AllocatorEffect] = []

  mutating func add(_ message: Message) {
    if !messages.contains(message) { messages.append(message) }
  }
}

extension AddressAllocator {
  /// Removes and returns the pending effects, in execution order.
  public mutating func takeEffects() -> [AllocatorEffect] {
    let tellsState =
      outbox.isNew
      || outbox.messages.contains { if case .state = $0 { true } else { false } }
    let state = tellsState ? encodedState() : []
    let ringChanges = isRingSaved ? [] : unsavedRing()
    let taken = outbox
    outbox = PendingAllocatorEffects()
    var effects: [AllocatorEffect] = []
    effects.reserveCapacity(ringChanges.count + taken.saves.count + taken.answers.count + 2)
    for change in taken.saves { effects.append(.save(change)) }
    for change in ringChanges { effects.append(.save(.ring(change))) }
    if taken.isNew { effects.append(.sendToAll(state)) }
    for message in taken.messages {
      switch message {
      case .state(let peer):
        effects.append(.sendGossip(peer, [IPAMUnicastKind.state.rawValue] + state))
      case .request(let peer, let range):
        effects.append(.sendGossip(peer, [IPAMUnicastKind.request.rawValue] + range.gob))
      case .refusal(let peer, let range):
        effects.append(.sendGossip(peer, [IPAMUnicastKind.refusal.rawValue] + range.gob))
      }
    }
    return effects + taken.answers
  }

  /// Encodes the full IPAM state for gossip. `wallClock` is in Unix seconds.
  ///
  /// The result may include unsaved changes: call `takeEffects` and send it only after those saves
  /// are durable.
  public mutating func state(at now: Duration, wallClock: Int) -> [UInt8] {
    advance(to: now)
    epoch = wallClock &- Int(clamping: now.components.seconds)
    return encodedState()
  }

  /// Returns a canonical encoding of the state, equal on peers that are in sync.
  ///
  /// While this host needs to see its peers' rings, the result is unique to it. Use it only for
  /// hashing, as it may include unsaved changes.
  public mutating func comparableState(at now: Duration) -> [UInt8] {
    advance(to: now)
    let isWaiting: Bool =
      restartWaitDeadline != nil || isCutOff || !ownershipConflicts.isEmpty
      || !incompatiblePeers.isEmpty
      || !unacknowledgedPeers.isEmpty
      || takeovers.contains { !$0.value.awaits.isEmpty }
    return currentState().gob(from: .unknown) + (isWaiting ? name.octets : [])
  }

  private mutating func encodedState() -> [UInt8] {
    var state: IPAMGossipState = currentState()
    state.time = epoch.map { $0 &+ Int(clamping: now.components.seconds) } ?? 0
    return state.gob(from: name)
  }

  private mutating func currentState() -> IPAMGossipState {
    countFree()
    var state = IPAMGossipState()
    if !isBorrower { state.nicknames[name] = nickname }
    let owners = ring.owners
    for (peer, known) in peers where isHere(peer) || owners.contains(peer) {
      state.nicknames[peer] = known.nickname
    }
    state.ring = ring.isEmpty ? nil : ring
    state.votes = election?.votes
    return state
  }

  /// Updates the free counts of our ring entries and increments the versions of those that changed.
  private mutating func countFree() {
    updateSpace()
    for index in ring.entries.indices where ring.entries[index].peer == name {
      let count = free.count(in: ring.range(at: index))
      guard ring.entries[index].free != count else { continue }
      ring.entries[index].free = count
      ring.entries[index].advance()
    }
  }

  /// Returns the ring rows that changed since the last save, and marks them as saved.
  private mutating func unsavedRing() -> [PersistedRingChange] {
    var changes: [PersistedRingChange] = []
    isRingSaved = true
    for (peer, takeover) in takeovers where savedTakeovers[peer] != takeover {
      changes.append(.takeover(peer, takeover))
    }
    for peer in savedTakeovers.keys where takeovers[peer] == nil {
      changes.append(.takeover(peer, nil))
    }
    savedTakeovers = takeovers
    guard !ring.isEmpty, ring != savedRing || savedOwner != name else { return changes }
    if savedOwner != name || savedRing.seeds != ring.seeds {
      savedOwner = name
      let row = PersistedRingRow.ring(
        owner: name, allocationRange: allocationRange, seeds: ring.seeds)
      changes += [
        PersistedRingChange(PersistedRingChange.ringKey, row),
        PersistedRingChange(PersistedRingChange.voteKey, nil),
      ]
    }
    changes += ring.changes(since: savedRing)
    savedRing = ring
    return changes
  }
}

extension AddressRing {
  /// Returns the row changes for added, modified and removed entries.
  fileprivate func changes(since old: AddressRing) -> [PersistedRingChange] {
    var changes: [PersistedRingChange] = []
    var index = 0
    for entry in entries {
      while index < old.entries.count, old.entries[index].token < entry.token {
        changes.append(
          PersistedRingChange(PersistedRingChange.key(ofEntry: old.entries[index].token), nil))
        index += 1
      }
      if index < old.entries.count, old.entries[index].token == entry.token {
        if old.entries[index] != entry { changes.append(.entry(entry)) }
        index += 1
      } else {
        changes.append(.entry(entry))
      }
    }
    return changes
      + old.entries[index...].map {
        PersistedRingChange(PersistedRingChange.key(ofEntry: $0.token), nil)
      }
  }
}
