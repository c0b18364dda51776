// SPDX-License-Identifier: Apache-2.0

/// Limits on received IPAM messages.
enum IPAMMessageLimits {
  /// The maximum number of ring entries.
  static let entryCount = 65_536
  /// The highest ring entry version, enough for one change per millisecond for 24 days.
  static let version: UInt32 = 0x8000_0000
  /// The highest Paxos round.
  static let round: UInt64 = 0xFFFF_FFFF
  /// The maximum number of Paxos participants.
  static let electorCount = 4096
  /// The maximum number of peers in a list.
  static let peerCount = 4096
  /// The maximum nickname length in bytes.
  static let nicknameLength = 256
}
