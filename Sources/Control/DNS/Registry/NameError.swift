// SPDX-License-Identifier: Apache-2.0

public import Gob

/// Why something about names cannot be accepted.
public enum NameError: Error, Equatable, Sendable, CustomStringConvertible {
  /// A peer's message cannot be read.
  case unreadable(GobError)
  /// The clock of whoever sent a message is so many seconds ahead of ours, or behind if negative.
  case clock(Int64)
  /// The text is no name that a container can have.
  case hostname(String)
  /// The text is no identifier that a container can have.
  case container(String)
  /// There are as many entries as a registry keeps.
  case full(Int)

  /// A sentence for people.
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
      "'\(text)' is not a valid container ID: use 1 to \(NameEntry.containerLengthMax) ASCII "
        + "characters"
    case .full(let count):
      "the limit of \(count) DNS names is reached: remove some first"
    }
  }
}

/// The channels of gossip that a registry owns.
public enum NameGossipChannel: String, Sendable, CaseIterable {
  /// Weave's: which names there are.
  case names = "nameserver"
  /// Weft's own: how names are balanced. Weave's hosts pass it on without a look.
  case balancing = "weft-weights"
}

/// Something to be said on a channel.
public struct NameGossipPayload: Hashable, Sendable {
  /// The channel.
  public let channel: NameGossipChannel
  /// What is said.
  public let payload: [UInt8]

  /// Pairs a channel with a payload.
  public init(channel: NameGossipChannel, payload: [UInt8]) {
    self.channel = channel
    self.payload = payload
  }
}

/// How a peer's message came.
public enum NameDeliveryMode: Sendable {
  /// From a neighbour: what is news in it is passed on.
  case gossip
  /// To everybody: all of it that can be used is passed on.
  case broadcast
}
