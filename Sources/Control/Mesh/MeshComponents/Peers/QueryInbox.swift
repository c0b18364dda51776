// SPDX-License-Identifier: Apache-2.0

internal import Telemetry
package import Components
package import Inet
package import Mesh
internal import Presence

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
    case peersJoined([PeerName])
    case peersLost([PeerName])
  }

  private static let payloadLengthMax: Int = 65 << 10

  /// The items awaiting the consumer. Senders repeat the messages that an overflow drops.
  private let queue = AsyncStream.makeStream(of: Item.self, bufferingPolicy: .bufferingOldest(1024))
  private var presence = PresenceTable()
  private let isLimited: Bool
  /// Each message of a limited host can run a handler, or draw 64 KiB.
  private var budgets: [PeerName: TokenBucket] = [:]

  package init(isLimited: Bool = false) { self.isLimited = isLimited }

  package func channel(to peer: PeerName) -> GossipChannel {
    isLimited || presence.limited[peer] != nil ? .limitedQueries : .queries
  }

  package var items: AsyncStream<Item> { queue.stream }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .gossipDelivered(let message) where message.channel == channel(to: message.source):
      guard message.way == .unicast, message.payload.count <= Self.payloadLengthMax else { return }
      if presence.limited[message.source] != nil {
        let budget = TokenBucket(countMax: 128, pause: .milliseconds(100))
        guard budgets[message.source, default: budget].take(now: now) else {
          return outbox.refuseUnicast(from: message.source, problem: "too many queries")
        }
        queue.continuation.yield(.messageOfLimitedHost(message.payload, from: message.source))
      } else if presence.connected.contains(message.source) {
        queue.continuation.yield(.message(message.payload, from: message.source))
      }
    case .presence(let change): apply(change)
    // The greeting makes their Docker sockets ask again.
    case .grantsInForce: queue.continuation.yield(.peersJoined(Array(presence.limited.keys)))
    default: break
    }
  }

  private func apply(_ change: PresenceChange) {
    presence = change.table
    let (old, new) = (change.previous.limited, change.table.limited)
    let lost: [PeerName] = change.forgotten + old.keys.filter { new[$0] == nil }
    let found: [PeerName] = change.found + new.keys.filter { new[$0] != old[$0] }
    if !lost.isEmpty { queue.continuation.yield(.peersLost(lost)) }
    if !found.isEmpty { queue.continuation.yield(.peersJoined(found)) }
  }
}
