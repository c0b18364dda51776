// SPDX-License-Identifier: Apache-2.0

import Inet

/// A gossip unicast that resolves a duplicate peer name between Weft peers.
///
/// Layout: kind (1 byte), UID (8), IPv4 address (4), UTF-8 nickname.
struct NameConflictMessage: Sendable, Equatable {
  enum Kind: UInt8, Sendable {
    /// A liveness probe: the described peer has connected with the recipient's name.
    case question = 1
    /// The response to a probe, describing the responder.
    case answer = 2
    /// The described peer was rejected as a duplicate of the recipient.
    case kept = 3
    /// The recipient is rejected because the described peer had the name first.
    case refused = 4
  }

  var kind: Kind
  /// The UID of the described peer.
  var uid: UInt64
  /// The described peer's address as seen by the sender; 0.0.0.0 if unknown or IPv6.
  var address: UnderlayAddress = .any
  var nickname: String

  init(_ kind: Kind, uid: UInt64, address: UnderlayAddress? = nil, nickname: String) {
    self.kind = kind
    self.uid = uid
    self.address = address.flatMap { $0.isIPv6 ? nil : $0 } ?? .any
    self.nickname = nickname
  }

  init?(_ payload: [UInt8]) {
    guard payload.count >= 13, let kind = Kind(rawValue: payload[0]) else { return nil }
    self.kind = kind
    uid = UInt64(bigEndianBytes: payload[1..<9])
    address = UnderlayAddress(IPv4Address(bits: UInt32(bigEndianBytes: payload[9..<13])))
    // Unprintable characters are replaced on display.
    nickname = String(decoding: payload[13...].prefix(256), as: UTF8.self)
  }

  var payload: [UInt8] {
    [kind.rawValue] + uid.bigEndianBytes + address.bytes + nickname.utf8.prefix(256)
  }
}
