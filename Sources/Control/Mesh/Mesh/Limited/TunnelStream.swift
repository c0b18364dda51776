// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

/// The encrypted messages of two full members, which a limited host carries in order.
///
/// The relay's TCP sessions lose nothing, so nothing is retransmitted. Acknowledgements bound the
/// relay's queue, and reveal a relay that drops records.
struct TunnelStream: Sendable {
  typealias Message = (tag: MessageTag, payload: [UInt8])

  /// The first byte of a record's plaintext.
  private enum RecordKind: UInt8 {
    /// The number of bytes in all other records so far.
    case acknowledgement
    case part
    /// Ends a message, whose first byte is its tag.
    case lastPart
  }

  /// In bytes. The first three are the limits of a TCP session's queue.
  private static let lengthMax: Int = 16 << 20
  private static let congestedLength: Int = 2 << 20
  private static let relievedLength: Int = congestedLength / 4
  private static let partLength: Int = 32 << 10
  static let window: UInt64 = 256 << 10
  private static let acknowledgementDelay: Duration = .seconds(2)
  static let timeout: Duration = .seconds(15)

  private var keys: NoiseSession
  private let keepalive: Duration
  /// The plaintext records that wait for the window.
  private var backlog: ArraySlice<[UInt8]> = []
  private var backlogLength: Int = 0
  private var partial: [UInt8] = []
  private var sent: (all: UInt64, acknowledged: UInt64) = (0, 0)
  private var received: (all: UInt64, acknowledged: UInt64) = (0, 0)
  private var acknowledgeAt: MeshInstant?
  private var expiresAt: MeshInstant?
  private var heardAt: MeshInstant
  private(set) var isCongested: Bool = false
  /// Why the stream is unusable; nil while it works.
  private(set) var failure: String?

  /// After `keepalive` without a record, the stream checks that the peer is still there.
  init(_ keys: NoiseSession, keepalive: Duration, now: MeshInstant) {
    (self.keys, self.keepalive, heardAt) = (keys, keepalive, now)
  }

  /// When to call `takeRecords` again.
  var deadline: MeshInstant? { acknowledgeAt.earlier(expiresAt ?? heardAt.advanced(by: keepalive)) }

  mutating func send(_ tag: MessageTag, _ payload: [UInt8]) {
    guard backlogLength + payload.count < Self.lengthMax else {
      return failure = "the relay does not keep up"
    }
    var rest: ArraySlice<UInt8> = [tag.rawValue] + payload
    while !rest.isEmpty {
      let kind: RecordKind = rest.count > Self.partLength ? .part : .lastPart
      let record: [UInt8] = [kind.rawValue] + rest.prefix(Self.partLength)
      backlog.append(record)
      backlogLength += record.count
      rest = rest.dropFirst(Self.partLength)
    }
  }

  /// Returns the message that an encrypted record completes, if any.
  mutating func receive(_ record: [UInt8], now: MeshInstant) -> Message? {
    guard failure == nil, partial.count < Self.lengthMax,
      let body: [UInt8] = keys.receiving.open(record[...]),
      let kind: RecordKind = body.first.flatMap(RecordKind.init)
    else {
      failure = "a record was lost, repeated or altered"
      return nil
    }
    heardAt = now
    guard kind != .acknowledgement else {
      sent.acknowledged = min(sent.all, UInt64(bigEndianBytes: body.dropFirst().prefix(8)))
      expiresAt = sent.acknowledged == sent.all ? nil : now.advanced(by: Self.timeout)
      return nil
    }
    received.all += UInt64(body.count)
    acknowledgeAt = acknowledgeAt ?? now.advanced(by: Self.acknowledgementDelay)
    partial += body.dropFirst()
    guard kind == .lastPart else { return nil }
    let message: [UInt8] = partial.takeAll()
    return message.first.flatMap(MessageTag.init).map { ($0, Array(message.dropFirst())) }
  }

  /// Returns the encrypted records to send now.
  mutating func takeRecords(now: MeshInstant) -> [[UInt8]] {
    if expiresAt.isDue(now) { failure = "the peer does not answer through the relay" }
    guard failure == nil else { return [] }
    if expiresAt == nil, heardAt.advanced(by: keepalive) <= now { send(.heartbeat, []) }
    var records: [[UInt8]] = []
    if acknowledgeAt.isDue(now) || received.all - received.acknowledged >= Self.window / 4 {
      records.append([RecordKind.acknowledgement.rawValue] + received.all.bigEndianBytes)
      (received.acknowledged, acknowledgeAt) = (received.all, nil)
    }
    while sent.all - sent.acknowledged < Self.window, let record = backlog.popFirst() {
      records.append(record)
      sent.all += UInt64(record.count)
      backlogLength -= record.count
      expiresAt = expiresAt ?? now.advanced(by: Self.timeout)
    }
    if backlog.isEmpty { backlog = [] }
    isCongested = backlogLength > (isCongested ? Self.relievedLength : Self.congestedLength)
    return records.map { keys.sending.seal($0) }
  }
}
