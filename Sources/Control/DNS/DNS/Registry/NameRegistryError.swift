// SPDX-License-Identifier: Apache-2.0

public import Gob

/// The reason a DNS registration or gossip message was rejected.
public enum NameRegistryError: Error, Equatable, Sendable, CustomStringConvertible {
  /// A gossip message cannot be decoded.
  case unreadable(GobError)
  /// Excessive clock skew: the sender's clock minus ours, in seconds.
  case clock(Int64)
  /// The hostname is invalid.
  case hostname(String)
  /// The container ID is invalid.
  case container(String)
  /// This host has reached its limit, with this many entries.
  case full(Int)

  public var description: String {
    switch self {
    case .unreadable(let error): "cannot decode DNS gossip: \(error)"
    case .clock(let seconds):
      "a peer's clock is \(seconds.magnitude) s \(seconds < 0 ? "behind" : "ahead of") ours; DNS "
        + "records are exchanged only within \(NameRegistry.clockDifferenceMax) s: synchronise "
        + "both clocks with NTP"
    case .hostname(let text):
      "'\(text)' is not a valid hostname: use dot-separated labels of 1 to 63 characters, like "
        + "c1.weave.local"
    case .container(let text):
      """
      '\(text)' is not a valid container ID: use 1 to \(GossipedDNSRecord.containerLengthMax) \
      ASCII characters
      """
    case .full(let count):
      "the limit of \(count) DNS names is reached: remove some first"
    }
  }
}

/// The gossip channels that replicate DNS state.
public enum NameGossipChannel: String, Sendable, CaseIterable {
  /// DNS records, compatible with Weave Net.
  case names = "nameserver"
  /// Load-balancing settings. Weave Net peers relay this channel without parsing it.
  case balancing = "weft-weights"
}

/// An outgoing DNS gossip message and its channel.
public struct NameGossipPayload: Hashable, Sendable {
  public let channel: NameGossipChannel
  public let payload: [UInt8]

  public init(channel: NameGossipChannel, payload: [UInt8]) {
    self.channel = channel
    self.payload = payload
  }
}

/// How a DNS gossip message was delivered, which determines what is relayed.
public enum NameGossipDeliveryMode: Sendable {
  /// Sent by a neighbour; only new entries are relayed.
  case gossip
  /// Sent to all peers; all valid entries are relayed.
  case broadcast
}
