// SPDX-License-Identifier: Apache-2.0

import Inet

/// What Weft's peers tell each other when two have one name: a unicast of a channel of its own,
/// which all others pass on and ignore.
///
/// One byte says what it is; then come a peer's UID (8 bytes) and IPv4 address (4), and what its
/// people call it, in UTF-8.
struct NameConflictMessage: Sendable, Equatable {
  /// What it says.
  enum Kind: UInt8, Sendable {
    /// This one came to the sender and has your name: are you still there?
    case question = 1
    /// This is who is there.
    case answer = 2
    /// This one has your name, too, and was not let in.
    case kept = 3
    /// This one has your name and was there before you: the sender does not let you in.
    case refused = 4
  }

  /// What it says.
  var kind: Kind
  /// The UID of whom it is about.
  var uid: UInt64
  /// Where that one is, as the sender sees it; 0.0.0.0 if it does not say, as of one of IPv6.
  var address: UnderlayAddress = .any
  /// What its people call it.
  var nickname: String

  /// Says something about a peer.
  init(_ kind: Kind, uid: UInt64, address: UnderlayAddress? = nil, nickname: String) {
    self.kind = kind
    self.uid = uid
    self.address = address.flatMap { $0.isIPv6 ? nil : $0 } ?? .any
    self.nickname = nickname
  }

  /// Reads a payload; nil if it is none.
  init?(_ payload: [UInt8]) {
    guard payload.count >= 13, let kind = Kind(rawValue: payload[0]) else { return nil }
    self.kind = kind
    uid = UInt64(bigEndianBytes: payload[1..<9])
    address = UnderlayAddress(IPv4Address(bits: UInt32(bigEndianBytes: payload[9..<13])))
    // Whatever cannot be shown is replaced where it is shown.
    nickname = String(decoding: payload[13...].prefix(256), as: UTF8.self)
  }

  /// The message on the wire.
  var payload: [UInt8] {
    [kind.rawValue] + uid.bigEndianBytes + address.bytes + nickname.utf8.prefix(256)
  }
}
