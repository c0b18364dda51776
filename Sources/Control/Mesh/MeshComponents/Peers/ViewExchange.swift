// SPDX-License-Identifier: Apache-2.0

package import Components
package import Inet
package import Mesh

extension GossipChannel {
  static let views = GossipChannel("weft-views")
}

/// Delivers the latest version of each `ViewPart` between limited hosts and full members.
///
/// A message is kind 1, part 1, serial 1, and the part's bytes. One version of a part is in flight
/// at a time, so a peer that does not answer fills no queue.
package final class ViewExchange: Component {
  private enum Kind: UInt8 {
    case part = 1
    case acknowledgement
    /// The sender has lost sight of the recipient, and may have dropped its view.
    case resend
  }

  private struct Key: Hashable, Comparable {
    let peer: PeerName
    let part: ViewPart

    static func < (left: Key, right: Key) -> Bool {
      (left.peer, left.part.rawValue) < (right.peer, right.part.rawValue)
    }
  }

  private struct Transfer {
    var bytes: [UInt8]
    var serial: UInt8
    /// The ticks until the next attempt; nil once the peer has acknowledged the bytes.
    var secondsToRetry: Int?
    var retrySeconds: Int
  }

  /// In bytes, for a part from a limited host.
  private static let limitedLengthMax: Int = 32 << 10

  private let isLimited: Bool
  private var peers: [PeerName: UInt64] = [:]
  private var views: [ViewPart: [PeerName?: [UInt8]]] = [:]
  private var transfers: [Key: Transfer] = [:]
  /// The peers that have sent no part since they appeared, each with the requests left for it.
  private var awaited: [PeerName: Int] = [:]
  /// The parts of limited hosts that were applied in this second. Further versions and requests
  /// wait in `received` and `requesting`, which bounds the work that such a host causes.
  private var applied: Set<Key> = []
  private var received: [Key: [UInt8]] = [:]
  private var requesting: Set<PeerName> = []

  package init(isLimited: Bool) { self.isLimited = isLimited }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .gossipDelivered(let message) where message.channel == .views:
      receive(message, &outbox)
    case .second where !peers.isEmpty: tick(&outbox)
    default: break
    }
  }

  package func setPeers(_ uids: [PeerName: UInt64], _ outbox: inout EventOutbox) {
    transfers = transfers.filter { uids[$0.key.peer] == peers[$0.key.peer] }
    received = received.filter { uids[$0.key.peer] != nil }
    for (peer, uid) in uids where peers[peer] != uid { awaited[peer] = 8 }
    peers = uids
    sendChanges(&outbox)
  }

  package func replace(_ part: ViewPart, by new: [PeerName?: [UInt8]], _ outbox: inout EventOutbox)
  {
    views[part] = new
    sendChanges(&outbox)
  }

  private func receive(_ message: GossipMessage, _ outbox: inout EventOutbox) {
    let payload: [UInt8] = message.payload
    guard message.way == .unicast, peers[message.source] != nil else { return }
    guard payload.count >= 3, isLimited || payload.count <= Self.limitedLengthMax else {
      return outbox.refuseUnicast(from: message.source, problem: "a view of an invalid length")
    }
    // A later version may add kinds and parts.
    guard let kind = Kind(rawValue: payload[0]), let part = ViewPart(rawValue: payload[1])
    else { return }
    let key = Key(peer: message.source, part: part)
    switch kind {
    case .part:
      send(.acknowledgement, key, serial: payload[2], &outbox)
      if part == (isLimited ? .membership : .records) { awaited[key.peer] = nil }
      guard isLimited || applied.insert(key).inserted else {
        return received[key] = Array(payload[3...])
      }
      outbox.emit(.viewReceived(part, Array(payload[3...]), from: key.peer))
    case .acknowledgement:
      guard transfers[key]?.serial == payload[2] else { return }
      transfers[key]?.secondsToRetry = nil
      sendChange(of: key, &outbox)
    case .resend: requesting.insert(key.peer)
    }
  }

  private func tick(_ outbox: inout EventOutbox) {
    for (key, bytes) in received.sorted(by: { $0.key < $1.key }) {
      outbox.emit(.viewReceived(key.part, bytes, from: key.peer))
    }
    for (key, transfer) in transfers {
      let repeated: Int? = requesting.contains(key.peer) ? 0 : nil
      transfers[key]?.secondsToRetry = transfer.secondsToRetry.map { $0 - 1 } ?? repeated
    }
    (applied, received, requesting) = (Set(received.keys), [:], [])
    awaited = awaited.filter { peers[$0] != nil && $1 > 0 }.mapValues { $0 - 1 }
    for peer in awaited.keys.sorted() {
      send(.resend, Key(peer: peer, part: .records), serial: 0, &outbox)
    }
    sendChanges(&outbox)
  }

  private func sendChanges(_ outbox: inout EventOutbox) {
    for peer in peers.keys.sorted() {
      for part in ViewPart.allCases { sendChange(of: Key(peer: peer, part: part), &outbox) }
    }
  }

  private func sendChange(of key: Key, _ outbox: inout EventOutbox) {
    guard let bytes: [UInt8] = views[key.part]?[key.peer] ?? views[key.part]?[nil] else { return }
    let last: Transfer? = transfers[key]
    guard last?.secondsToRetry.map({ $0 <= 0 }) ?? (last?.bytes != bytes) else { return }
    let seconds: Int = last?.secondsToRetry == nil ? 1 : min(2 * (last?.retrySeconds ?? 1), 32)
    // A repetition keeps its serial, so that the late answer on a slow line counts.
    let serial: UInt8 = (last?.serial ?? 0) &+ (last?.bytes == bytes ? 0 : 1)
    transfers[key] = Transfer(
      bytes: bytes, serial: serial, secondsToRetry: seconds, retrySeconds: seconds)
    send(.part, key, serial: serial, bytes: bytes, &outbox)
  }

  private func send(
    _ kind: Kind, _ key: Key, serial: UInt8, bytes: [UInt8] = [], _ outbox: inout EventOutbox
  ) {
    let payload: [UInt8] = [kind.rawValue, key.part.rawValue, serial] + bytes
    outbox.send(.peers(.sendGossip(.views, payload, to: .peer(key.peer))))
  }
}
