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
    case .unreadable(let error): "a message about names cannot be read: \(error)"
    case .clock(let seconds):
      "a peer's clock is \(seconds.magnitude) s \(seconds < 0 ? "behind" : "ahead of") ours; names "
        + "are exchanged up to \(NameRegistry.clockDifferenceMax) s: set both clocks, best by NTP"
    case .hostname(let text):
      "'\(text)' is no host name: give labels of 1 to 63 plain characters with dots between them, "
        + "like c1.weave.local"
    case .container(let text):
      "'\(text)' is no container's identifier: give 1 to \(NameEntry.containerLengthMax)"
        + " characters of ASCII"
    case .full(let count):
      "there are \(count) names already, which is the most that is kept: remove some first"
    }
  }
}

/// The channels of gossip that a registry owns.
public enum NameChannel: String, Sendable, CaseIterable {
  /// Weave's: which names there are.
  case names = "nameserver"
  /// Weft's own: how names are balanced. Weave's hosts pass it on without a look.
  case balancing = "weft-weights"
}

/// Something to be said on a channel.
public struct NameSaying: Hashable, Sendable {
  /// The channel.
  public let channel: NameChannel
  /// What is said.
  public let payload: [UInt8]

  /// Pairs a channel with a payload.
  public init(channel: NameChannel, payload: [UInt8]) {
    self.channel = channel
    self.payload = payload
  }
}

/// How a peer's message came.
public enum NameWay: Sendable {
  /// From a neighbour: what is news in it is passed on.
  case gossip
  /// To everybody: all of it that can be used is passed on.
  case broadcast
}
