// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Inet
internal import Mesh

/// Broadcasts this host's record at a limited rate, as a difference where that is possible.
struct HostRecordAnnouncer {
  private let name: PeerName
  private var encoder = HostRecordEncoder()
  var throttle = Throttle()
  /// Whether a peer may have missed a difference, so that the whole record must be announced.
  var isWholeRecordWanted: Bool = false
  /// Counts down after a difference is sent. An older host that is discovered meanwhile may have
  /// joined before that broadcast and ignored it, so the whole record is then sent.
  private var differenceSecondsLeft: Int = 0
  /// The UID of each daemon that this host's broadcasts reach.
  private(set) var peerUIDs: [PeerName: UInt64] = [:]

  init(name: PeerName) { self.name = name }

  /// Call every second.
  mutating func tick() { differenceSecondsLeft = max(0, differenceSecondsLeft - 1) }

  /// Returns whether a peer may have missed the last difference.
  mutating func setPeerUIDs(_ uids: [PeerName: UInt64], _ documents: ReplicatedRecords) -> Bool {
    peerUIDs = uids
    guard differenceSecondsLeft > 0, !allReadDifferences(documents) else { return false }
    isWholeRecordWanted = true
    return true
  }

  /// Stores and broadcasts the record. Nil withdraws it.
  mutating func announce(
    _ own: HostRecord?, in exchange: inout RecordExchange, _ outbox: inout EventOutbox
  ) {
    let previous: ReplicatedRecord? = exchange.documents.record(of: name)
    let base: UInt64? = exchange.documents.hashOfRecord(of: name)
    let body: String = own.map { encoder.body(of: $0) } ?? ""
    guard let record = try? exchange.write(.host, ["\(name)": body], as: own, &outbox).first else {
      return exchange.recordOverflow()
    }
    if let previous, !isWholeRecordWanted, allReadDifferences(exchange.documents),
      let payload = HostRecordDifference(from: previous, base: base, to: record)?.payload,
      payload.count < record.size
    {
      differenceSecondsLeft = 10
      return outbox.send(.peers(.sendGossip(RecordExchange.channel, payload, to: .everybody)))
    }
    (isWholeRecordWanted, differenceSecondsLeft) = (false, 0)
    exchange.sendGossip([record], to: .everybody, &outbox)
  }

  private func allReadDifferences(_ documents: ReplicatedRecords) -> Bool {
    peerUIDs.count > 1 && peerUIDs.allSatisfy { documents.hostRecords[$0]?.differenceReader == $1 }
  }
}
