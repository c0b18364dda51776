// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import IPAM
internal import Inet
internal import Mesh
internal import Store

/// The state of IPAM that is stored together: the allocators, the history of addresses, and the
/// effects that wait for the store.
final class AddressBook {
  var allocator: AllocatorSet
  var history: AddressHistory
  var usage: UsageAudit
  /// `usage.closed` as it was last stored.
  private var savedClosed: Set<IPv4Address>
  var pendingWrites = AllocatorWriteBarrier()
  /// The claims that have not been answered, by request ID.
  var claims: [UInt64: (address: IPv4Address, holder: Owner)] = [:]

  init(_ allocator: AllocatorSet, history: AddressHistory, closed: Set<IPv4Address>) {
    (self.allocator, self.history, savedClosed) = (allocator, history, closed)
    usage = UsageAudit(name: allocator.main.name, closed: closed)
    // An earlier version may have allocated addresses without a history.
    for held in allocator.held where history.entries[held.prefix.address]?.owner != held.holder {
      self.history.recordAllocation(held.prefix, to: held.holder, wasRequested: true)
    }
    rankAddresses()
  }

  /// See `AllocatorSet.setRings`.
  func setRings(_ rings: [SubnetRingID], at now: MeshInstant) -> [AllocatedAddress] {
    defer { rankAddresses() }
    return allocator.setRings(rings, at: now.time)
  }

  /// Whether a container that starts with this address would be closed.
  func isLost(_ address: IPv4Address) -> Bool {
    allocator.isLost(address) || usage.isUsedByPeer(address)
  }

  private func rankAddresses() {
    for (address, entry) in history.entries { allocator.setRank(entry.rank, of: address) }
  }

  /// Moves the allocator's effects into `pendingWrites`.
  func collect() {
    let effects: [AllocatorSet.Effect] = allocator.takeEffects()
    updateHistory(for: effects)
    for address in savedClosed.symmetricDifference(usage.closed).sorted() {
      let record: IPv4Address? = usage.closed.contains(address) ? address : nil
      pendingWrites.add(StoreChange(.closedAddress, "\(address)", record))
    }
    savedClosed = usage.closed
    for (ring, effect) in effects {
      switch effect {
      case .save(let change): pendingWrites.add(StoreChange(change, of: ring))
      case .sendToAll(let payload): send(payload, of: ring, to: .everybody)
      case .sendGossip(let peer, let payload): send(payload, of: ring, to: .peer(peer))
      case .answer(let number, let result): pendingWrites.add(.answer(number, result))
      }
    }
  }

  /// Sends a ring's message once the collected changes are durable.
  func send(_ payload: [UInt8], of ring: SubnetRingID?, to audience: GossipRecipients) {
    let bytes: [UInt8] = ring.map { SubnetRingGossip(ring: $0, payload: payload).bytes } ?? payload
    let channel: GossipChannel = ring == nil ? RingGossip.channel : SubnetRingGossip.channel
    pendingWrites.add(.sendGossip(bytes, on: channel, to: audience))
  }

  /// Queues the history's changes for the transaction that has the allocations.
  private func updateHistory(for effects: [AllocatorSet.Effect]) {
    for case (_, .save(let change)) in effects {
      switch change {
      case .held(let prefix, let holder):
        let wasRequested: Bool =
          history.entries[prefix.address] != nil
          && claims.values.contains { $0 == (prefix.address, holder) }
        history.recordAllocation(prefix, to: holder, wasRequested: wasRequested)
      case .released(let address): history.recordRelease(of: address)
      case .ring: break
      }
    }
    for address in history.takeChanged() {
      allocator.setRank(history.entries[address]?.rank, of: address)
      pendingWrites.add(StoreChange(.addressHistory, "\(address)", history.entries[address]))
    }
  }
}
