// SPDX-License-Identifier: Apache-2.0

/// What a peer may say at most; more is refused.
enum IPAMMessageLimits {
  /// Tokens of a ring, and peers that divided it.
  static let entryCount = 65_536
  /// Versions of an entry: one change each millisecond for 24 days.
  ///
  /// Ours go on from there.
  static let version: UInt32 = 0x8000_0000
  /// Rounds of an election.
  static let round: UInt64 = 0xFFFF_FFFF
  /// Runs of peers that vote.
  static let electorCount = 4096
  /// Peers that somebody knows a nickname of.
  static let peerCount = 4096
  /// Bytes of a nickname.
  static let nicknameLength = 256
}
