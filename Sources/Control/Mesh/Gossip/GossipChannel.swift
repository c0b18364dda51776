// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A channel of gossip: a name on the wire, and in each peer an owner who knows what is said on it.
///
/// The mesh carries payloads and never looks into them. An owner is a value beside the machine. It
/// is told things by effects and answers by inputs, so that nobody calls it in the middle of the
/// machine's work, and a test needs no mesh to play with one:
///
/// - `MeshEffect.heard`, a message came: it merges it and says what was news, by `MeshInput.emit`
///   to the message's `onward`; if nothing was, nothing. What no peer can mean it answers with
///   `refuse`.
/// - `MeshEffect.stateWanted`, somebody is to hear everything: it says all that it knows, by `tell`
///   to that audience.
/// - `MeshEffect.digestWanted`, if it is among `Options.digestedChannels`: it answers with the
///   `GossipDigest` of its state. Then it says of its state only the buckets that the audience
///   `lacks`, and nothing at all to neighbours that know the same.
/// - `MeshEffect.peersFound` and `peersForgotten`: it forgets what it kept about those who are
///   gone.
///
/// Whatever else it has to say it says when it likes, by `tell` to `GossipRecipients.everybody`, to
/// a few `neighbours`, or to one `peer`. What an owner can rely on, and what it has to do for that:
///
/// - **Its whole state reaches everybody**, a new neighbour at once, others from peer to peer every
///   30 s. What is said to more than one peer may come twice, late, in another order, or only as a
///   part of that state. So the state holds all of it, and merging leads to the same in any order.
/// - **A slow neighbour costs no memory.** While a lot waits to be sent to it, it is told nothing
///   more that others hear as well; then the state is wanted for it, once, whatever it missed.
/// - **A unicast is sent once**, and lost if there is no way. Whoever needs an answer asks again.
/// - **Anybody in the mesh can say anything**, in anybody's name. An owner bounds what it keeps,
///   best by the peers that are there, whose number is bounded.
/// - A payload has up to 10 MiB, less some bytes for its envelope. Longer ones are not sent.
public struct GossipChannel: Hashable, Comparable, Sendable, CustomStringConvertible {
  /// The name on the wire, up to 256 bytes of UTF-8.
  public let name: String

  /// Names a channel.
  public init(_ name: String) { self.name = name }

  /// The name.
  public var description: String { name }

  /// Orders by name.
  public static func < (left: GossipChannel, right: GossipChannel) -> Bool {
    left.name < right.name
  }

  /// Who is there, and connected with whom; the machine is its owner.
  static let topology = GossipChannel("topology")
  /// Who of two peers with one name stays; the machine is its owner.
  static let nameConflicts = GossipChannel("weft-namesakes")
}

/// Who is to hear something that is said on a channel.
public struct GossipRecipients: Hashable, Sendable {
  enum Range: Hashable, Sendable {
    case nobody
    /// A few of them, drawn each time.
    case neighbours(except: PeerName?)
    /// Those that a peer's broadcast reaches through us; nil: ours.
    case tree(of: PeerName?, except: PeerName?)
    /// Some of our neighbours.
    case these([PeerName])
    case peer(PeerName)
  }

  let range: Range
  /// The buckets of the digest in which it knows something else; nil: all.
  private let buckets: Set<UInt8>?

  init(_ range: Range, buckets: Set<UInt8>? = nil) {
    self.range = range
    self.buckets = buckets
  }

  /// Whether it may lack items that are in a bucket of the owner's digest.
  public func lacks(_ bucket: UInt8) -> Bool { buckets?.contains(bucket) ?? true }

  /// The neighbour that has pulled; nil if the audience is another.
  ///
  /// It pulls again as long as it hears news, so an owner may tell it only a part at a time.
  public var puller: PeerName? {
    guard buckets != nil, case .these(let neighbours) = range else { return nil }
    return neighbours.first
  }

  /// Nobody: for what is already where it has to be.
  public static let nobody = GossipRecipients(.nobody)
  /// A few neighbours, who pass on what is news to them: cheap, for what may take some seconds.
  public static let neighbours = GossipRecipients(.neighbours(except: nil))
  /// Every peer, each once and at once.
  public static let everybody = GossipRecipients(.tree(of: nil, except: nil))
  /// One peer, wherever it is.
  public static func peer(_ name: PeerName) -> GossipRecipients { GossipRecipients(.peer(name)) }
}

/// What came on a channel.
public struct GossipMessage: Sendable, Equatable {
  /// How it travels.
  public enum DeliveryMode: Sendable {
    /// From neighbour to neighbour, as long as it is news.
    case gossip
    /// From one peer to all others.
    case broadcast
    /// From one peer to us alone.
    case unicast
  }

  /// The channel.
  public let channel: GossipChannel
  /// How it travels.
  public let way: DeliveryMode
  /// Who said it, as the peers on its way say; of gossip the neighbour.
  public let source: PeerName
  /// The neighbour that it came from.
  public let neighbour: PeerName
  /// What was said.
  public let payload: [UInt8]

  /// Describes a message.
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

  /// Who is to hear what of it was news.
  public var onward: GossipRecipients {
    switch way {
    case .gossip: GossipRecipients(.neighbours(except: neighbour))
    case .broadcast: GossipRecipients(.tree(of: source, except: neighbour))
    case .unicast: .nobody
    }
  }
}

/// A message of a channel that cannot be used: it ends the connection that it came over.
struct GossipError: Error, Equatable, CustomStringConvertible {
  /// The channel; nil if not even that can be read.
  var channel: GossipChannel?
  /// What is wrong.
  var problem: String

  /// A sentence for people.
  var description: String {
    guard let channel else { return "its gossip cannot be read: \(problem)" }
    return "its gossip on channel \(channel): \(problem)"
  }
}
