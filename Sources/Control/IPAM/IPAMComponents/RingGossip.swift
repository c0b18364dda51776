// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import IPAM
internal import Mesh

/// Connects the rings to their gossip channels.
struct RingGossip {
  /// Weave Net's channel name, so that its routers share the same ring.
  static let channel = GossipChannel("IPallocation")

  let book: AddressBook
  /// Returns Unix seconds.
  let wallClock: () -> Int

  /// Returns false if the event is of no concern.
  func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) -> Bool {
    switch event {
    case .gossipDelivered(let message) where message.channel == Self.channel:
      // Only broadcasts are relayed. Other updates spread through periodic gossip.
      if accept(message.payload, of: nil, in: message, at: now, &outbox), message.way == .broadcast
      {
        sendState(of: nil, to: message.onward, at: now)
      }
    case .gossipDelivered(let message) where message.channel == SubnetRingGossip.channel:
      handleSubnetRing(message, at: now, &outbox)
    case .stateWanted(Self.channel, let audience): sendState(of: nil, to: audience, at: now)
    case .stateWanted(SubnetRingGossip.channel, let audience):
      for ring in book.allocator.rings where audience.lacks(ring.bucket) {
        sendState(of: ring, to: audience, at: now)
      }
    case .digestWanted(Self.channel):
      outbox.send(.peers(.digest(Self.channel, digest(of: [nil], at: now))))
    case .digestWanted(SubnetRingGossip.channel):
      let digest: GossipDigest = digest(of: book.allocator.rings, at: now)
      outbox.send(.peers(.digest(SubnetRingGossip.channel, digest)))
    default: return false
    }
    return true
  }

  private func handleSubnetRing(
    _ message: GossipMessage, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    guard let gossip = SubnetRingGossip(bytes: message.payload) else {
      return outbox.send(.peers(.refuse(message, problem: "invalid ID of an address ring")))
    }
    guard accept(gossip.payload, of: gossip.ring, in: message, at: now, &outbox),
      message.way == .broadcast
    else { return }
    // Unchanged, because this host may not know the network yet.
    outbox.send(.peers(.sendGossip(message.channel, message.payload, to: message.onward)))
  }

  /// Passes a payload to its ring, if that is known. Returns false after refusing the message.
  private func accept(
    _ payload: [UInt8], of ring: SubnetRingID?, in message: GossipMessage, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) -> Bool {
    do throws(AddressError) {
      try book.allocator.with(ring) { (one) throws(AddressError) in
        try one.handle(payload, GossipDeliveryMode(message.way), from: message.source, at: now.time)
      }
      return true
    } catch {
      outbox.send(.peers(.refuse(message, problem: error.description)))
      return false
    }
  }

  private func sendState(
    of ring: SubnetRingID?, to audience: GossipRecipients, at now: MeshInstant
  ) {
    let time: Int = wallClock()
    // Do not queue gossip without bound while the store is failing. It will be requested again.
    guard book.pendingWrites.problem == nil,
      let state = book.allocator.with(ring, { $0.state(at: now.time, wallClock: time) })
    else { return }
    // Encoding the state bumps versions, which must be durable before any peer sees them.
    book.collect()
    book.send(state, of: ring, to: audience)
  }

  /// The whole state of a ring is a single digest item.
  private func digest(of rings: [SubnetRingID?], at now: MeshInstant) -> GossipDigest {
    var digest = GossipDigest()
    for ring in rings {
      var hash = GossipHash()
      hash.add(bytes: book.allocator.with(ring) { $0.comparableState(at: now.time) } ?? [])
      digest.insert(hash.value, into: ring?.bucket ?? 0)
    }
    return digest
  }
}

extension GossipDeliveryMode {
  fileprivate init(_ way: GossipMessage.DeliveryMode) {
    self =
      switch way {
      case .gossip: .gossip
      case .broadcast: .broadcast
      case .unicast: .unicast
      }
  }
}
