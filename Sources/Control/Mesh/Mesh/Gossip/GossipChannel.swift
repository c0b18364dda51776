// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A named gossip channel. On each peer, one component (the owner) interprets its payloads.
///
/// Payloads are opaque to the mesh. The owner receives effects and replies with inputs, so it is
/// never called re-entrantly and can be tested without a mesh:
///
/// - `MeshEffect.heard`: merge the message and relay anything new to its `onward` recipients with
///   `MeshInput.sendGossip`. Reject malformed messages with `refuse`.
/// - `MeshEffect.stateWanted`: send the full state to the given recipients.
/// - `MeshEffect.digestWanted` (for `Options.digestedChannels`): reply with a `GossipDigest`. State
///   then needs to include only the buckets that the recipient `lacks`.
/// - `MeshEffect.peersFound` and `peersForgotten`: drop the state of departed peers.
///
/// The owner may also send to any `GossipRecipients` at any time. The contract:
///
/// - **The full state reaches every peer**: a new neighbour immediately, others hop by hop every 30
///   s. Other messages to several peers may be duplicated, delayed, reordered or dropped, so the
///   state must include their content and merging must be order-independent.
/// - **A slow neighbour uses no extra memory.** While congested it is sent only unicasts;
///   afterwards it gets the state once.
/// - **Unicasts are best effort.** The owner must retry requests.
/// - **Any peer can forge any message.** The owner must bound its state, ideally per known peer.
/// - **Limited hosts take no part**, unless the channel is among `Options.limitedChannels`.
/// - Payloads over 10 MiB, including the envelope, are not sent.
public struct GossipChannel: Hashable, Comparable, Sendable, CustomStringConvertible {
  /// The name on the wire, up to 256 bytes of UTF-8.
  public let name: String

  public init(_ name: String) { self.name = name }

  public var description: String { name }

  public static func < (left: GossipChannel, right: GossipChannel) -> Bool {
    left.name < right.name
  }

  /// The built-in channel for peers and their connections.
  static let topology = GossipChannel("topology")
  /// The built-in channel for resolving duplicate peer names.
  static let nameConflicts = GossipChannel("weft-namesakes")
  /// The built-in channel for end-to-end sessions through relays.
  static let relayed = GossipChannel("weft-relayed")
  /// The built-in channel that negotiates direct paths.
  static let paths = GossipChannel("weft-paths")
  /// The built-in channel for the gossip of two full members through a limited host.
  static let tunnels = GossipChannel("weft-tunnels")
}

/// The destination of a gossip message.
public struct GossipRecipients: Hashable, Sendable {
  enum Scope: Hashable, Sendable {
    case nobody
    /// A random subset of the neighbours.
    case neighbours(except: PeerName?)
    /// Our children in a peer's broadcast tree; nil means our own tree.
    case tree(of: PeerName?, except: PeerName?)
    /// Specific neighbours.
    case these([PeerName])
    case peer(PeerName)
  }

  let range: Scope
  /// The digest buckets in which the recipient differs; nil means all.
  private let buckets: Set<UInt8>?

  init(_ range: Scope, buckets: Set<UInt8>? = nil) {
    self.range = range
    self.buckets = buckets
  }

  /// Whether the recipient may be missing items in a digest bucket.
  public func lacks(_ bucket: UInt8) -> Bool { buckets?.contains(bucket) ?? true }

  /// The neighbour whose pull is being served, if any. It keeps pulling while it receives new
  /// items, so a partial response is allowed.
  public var puller: PeerName? {
    guard buckets != nil, case .these(let neighbours) = range else { return nil }
    return neighbours.first
  }

  /// No recipients: the message needs no relaying.
  public static let nobody = GossipRecipients(.nobody)
  /// A few random neighbours, which relay new items. Cheap, but may take seconds to spread.
  public static let neighbours = GossipRecipients(.neighbours(except: nil))
  /// A broadcast, which reaches every peer once without delay.
  public static let everybody = GossipRecipients(.tree(of: nil, except: nil))
  /// A unicast, routed through other peers if necessary.
  public static func peer(_ name: PeerName) -> GossipRecipients { GossipRecipients(.peer(name)) }
}

/// A message received on a gossip channel.
public struct GossipMessage: Sendable, Equatable {
  public enum DeliveryMode: Sendable {
    /// Relayed between neighbours while it contains new information.
    case gossip
    case broadcast
    case unicast
  }

  public let channel: GossipChannel
  public let way: DeliveryMode
  /// The originating peer, unauthenticated. For `.gossip` delivery this is the neighbour.
  public let source: PeerName
  /// The neighbour that delivered the message.
  public let neighbour: PeerName
  public let payload: [UInt8]

  public init(
    _ payload: [UInt8], on channel: GossipChannel, by way: DeliveryMode, source: PeerName,
    neighbour: PeerName
  ) {
    self.payload = payload
    self.channel = channel
    self.way = way
    self.source = source
    self.neighbour = neighbour
  }

  /// The recipients to which new items from this message should be relayed.
  public var onward: GossipRecipients {
    switch way {
    case .gossip: GossipRecipients(.neighbours(except: neighbour))
    case .broadcast: GossipRecipients(.tree(of: source, except: neighbour))
    case .unicast: .nobody
    }
  }
}

/// An invalid gossip message, which closes the connection that delivered it.
struct GossipError: Error, Equatable, CustomStringConvertible {
  /// The message's channel; nil if its name could not be decoded.
  var channel: GossipChannel?
  var problem: String

  var description: String {
    guard let channel else { return "its gossip cannot be read: \(problem)" }
    return "its gossip on channel \(channel): \(problem)"
  }
}
