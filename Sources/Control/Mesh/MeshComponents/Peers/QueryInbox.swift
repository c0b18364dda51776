// SPDX-License-Identifier: Apache-2.0

package import Components
package import Inet
package import Mesh

extension GossipChannel {
  /// Carries only unicasts, and so has no state or digest.
  package static let queries = GossipChannel("weft-queries")
}

/// Passes the messages of cluster queries to a consumer off the control plane's queue.
package final class QueryInbox: Component {
  package enum Item: Sendable {
    case message([UInt8], from: PeerName)
    case peersFound([PeerName])
    case peersLost([PeerName])
  }

  private static let payloadLengthMax: Int = 65 << 10

  /// The items awaiting the consumer. Senders repeat the messages that an overflow drops.
  private let queue = AsyncStream.makeStream(of: Item.self, bufferingPolicy: .bufferingOldest(1024))
  private var connected: Set<PeerName> = []
  private var restarting: Set<PeerName> = []

  package init() {}

  package var items: AsyncStream<Item> { queue.stream }
  package var connectedPeers: Set<PeerName> { connected }
  package var restartingPeers: Set<PeerName> { restarting }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .gossipDelivered(let message) where message.channel == GossipChannel.queries:
      guard message.way == .unicast, connected.contains(message.source),
        message.payload.count <= Self.payloadLengthMax
      else { return }
      queue.continuation.yield(.message(message.payload, from: message.source))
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
