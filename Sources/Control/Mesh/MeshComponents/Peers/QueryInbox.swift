// SPDX-License-Identifier: Apache-2.0

internal import Telemetry
package import Components
package import Inet
package import Mesh

extension GossipChannel {
  /// Carries only unicasts, and so has no state or digest.
  package static let queries = GossipChannel("weft-queries")
  /// The same between limited hosts and full members. Older members, which would answer any query,
  /// do not know this channel.
  static let limitedQueries = GossipChannel("weft-limited-queries")
}

/// Passes the messages of cluster queries to a consumer off the control plane's queue.
package final class QueryInbox: Component {
  package enum Item: Sendable {
    case message([UInt8], from: PeerName)
    case messageOfLimitedHost([UInt8], from: PeerName)
    case peersFound([PeerName])
    case peersLost([PeerName])
  }

  private static let payloadLengthMax: Int = 65 << 10

  /// The items awaiting the consumer. Senders repeat the messages that an overflow drops.
  private let queue = AsyncStream.makeStream(of: Item.self, bufferingPolicy: .bufferingOldest(1024))
  private var connected: Set<PeerName> = []
  private var restarting: Set<PeerName> = []
  private let isLimited: Bool
  /// The UIDs of the limited hosts in the topology.
  private var limitedPeers: [PeerName: UInt64] = [:]
  /// Each message of a limited host can run a handler, or draw 64 KiB.
  private var budgets: [PeerName: TokenBucket] = [:]

  package init(isLimited: Bool = false) { self.isLimited = isLimited }

  package func channel(to peer: PeerName) -> GossipChannel {
    isLimited || limitedPeers[peer] != nil ? .limitedQueries : .queries
  }

  package var items: AsyncStream<Item> { queue.stream }
  package var connectedPeers: Set<PeerName> { connected }
  package var restartingPeers: Set<PeerName> { restarting }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .gossipDelivered(let message) where message.channel == channel(to: message.source):
      guard message.way == .unicast, message.payload.count <= Self.payloadLengthMax else { return }
      if limitedPeers[message.source] != nil {
        let budget = TokenBucket(countMax: 128, pause: .milliseconds(100))
        guard budgets[message.source, default: budget].take(now: now) else {
          return outbox.refuseUnicast(from: message.source, problem: "too many queries")
        }
        queue.continuation.yield(.messageOfLimitedHost(message.payload, from: message.source))
      } else if connected.contains(message.source) {
        queue.continuation.yield(.message(message.payload, from: message.source))
      }
    case .viewPeers(let uids) where !isLimited:
      queue.continuation.yield(.peersLost(limitedPeers.keys.filter { uids[$0] == nil }))
      queue.continuation.yield(.peersFound(uids.keys.filter { uids[$0] != limitedPeers[$0] }))
      limitedPeers = uids
    // The greeting makes their Docker sockets ask again.
    case .grantsInForce: queue.continuation.yield(.peersFound(Array(limitedPeers.keys)))
    case .peersFound(let peers):
      connected.formUnion(peers)
      restarting.subtract(peers)
      queue.continuation.yield(.peersFound(peers))
    case .peersRestarting(let peers):
      connected.subtract(peers)
      restarting.formUnion(peers)
    case .peersForgotten(let peers):
      connected.subtract(peers)
      restarting.subtract(peers)
      queue.continuation.yield(.peersLost(peers))
    default: break
    }
  }
}
