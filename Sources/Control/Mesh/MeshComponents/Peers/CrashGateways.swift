// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Mesh

/// Connects hosts that have no path to a crashed host through a neighbour that has one.
///
/// A kernel without a daemon accepts frames only from the neighbours that it had. Each of them
/// offers to act as a gateway, which relays its clients' frames under its own short ID and passes
/// the crashed host's frames back (docs/internals/wire.md).
struct CrashGateways {
  /// A Weft extension. Messages are unicasts between neighbours.
  static let channel = GossipChannel("weft-gateways")

  /// All that one host has to tell a neighbour. It replaces the previous announcement and lasts as
  /// long as the connection.
  struct Announcement: Equatable {
    /// The crashed hosts that the sender has a path to.
    var offers: [PeerName: ShortID] = [:]
    /// The crashed hosts that the sender reaches through the recipient.
    var requests: Set<PeerName> = []
  }

  private struct Exchange {
    let connectionUID: UInt64
    var sent = Announcement()
    var received = Announcement()
  }

  /// The gateway and short ID of each crashed host that this host reaches as a client.
  private(set) var routes: [PeerName: (gateway: PeerName, shortID: ShortID)] = [:]
  /// The clients of each crashed host for which this host is the gateway.
  private(set) var clients: [PeerName: [PeerName]] = [:]
  /// The last announcements sent to and received from each neighbour.
  private var exchanges: [PeerName: Exchange] = [:]

  /// Records a neighbour's announcement. Call `track` afterwards.
  mutating func record(_ announcement: Announcement, from neighbour: MeshForwardingState.Neighbour)
  {
    var exchange: Exchange = exchange(with: neighbour)
    exchange.received = announcement
    exchanges[neighbour.name] = exchange
  }

  private func exchange(with neighbour: MeshForwardingState.Neighbour) -> Exchange {
    exchanges[neighbour.name].flatMap { $0.connectionUID == neighbour.connectionUID ? $0 : nil }
      ?? Exchange(connectionUID: neighbour.connectionUID)
  }

  /// Chooses gateways and clients, and returns the announcements that have changed.
  ///
  /// `forwarding` includes the retained paths; `neighbours` are only those with a session.
  mutating func track(
    _ forwarding: MeshForwardingState, neighbours: [MeshForwardingState.Neighbour], own: PeerName,
    crashed: [PeerName: ShortID]
  ) -> [(neighbour: PeerName, announcement: Announcement)] {
    guard !crashed.isEmpty || !exchanges.isEmpty else { return [] }
    let peers = Dictionary(forwarding.peers.map { ($0.name, $0) }) { $1 }
    var owners: [ShortID?: PeerName] = Dictionary(peers.map { ($1.shortID, $0) }) { $1 }
    owners[forwarding.shortID] = own
    var current: [PeerName: Exchange] = [:]
    var changed: [(neighbour: PeerName, announcement: Announcement)] = []
    (routes, clients) = ([:], [:])
    for neighbour in neighbours {
      var exchange: Exchange = exchange(with: neighbour)
      var announcement = Announcement()
      if neighbour.isEstablished, crashed[neighbour.name] == nil {
        announcement.offers = crashed
        for (name, shortID) in exchange.received.offers.sorted(by: { $0.key < $1.key }) {
          let hasPath: Bool = name == own || peers[name]?.nextHop != nil || routes[name] != nil
          guard !hasPath, owners[shortID] ?? name == name else { continue }
          (routes[name], owners[shortID]) = ((neighbour.name, shortID), name)
          announcement.requests.insert(name)
        }
        for name in exchange.received.requests where crashed[name] != nil {
          clients[name, default: []].append(neighbour.name)
        }
      }
      if announcement != exchange.sent { changed.append((neighbour.name, announcement)) }
      exchange.sent = announcement
      if exchange.sent != Announcement() || exchange.received != Announcement() {
        current[neighbour.name] = exchange
      }
    }
    exchanges = current
    return changed
  }

  /// Returns the forwarding state with the routes through gateways and the clients' floods added.
  func added(to forwarding: MeshForwardingState) -> MeshForwardingState {
    guard !routes.isEmpty || !clients.isEmpty else { return forwarding }
    var all: MeshForwardingState = forwarding
    all.peers.removeAll { routes[$0.name] != nil }
    for (index, name) in all.peers.map(\.name).enumerated() {
      all.peers[index].broadcast +=
        clients[name] ?? clients.filter { $0.value.contains(name) }.keys.sorted()
    }
    all.floodRelays.formUnion(routes.values.map(\.gateway))
    all.peers += routes.sorted { $0.key < $1.key }.map {
      MeshForwardingState.Peer(name: $0, shortID: $1.shortID, nextHop: $1.gateway, broadcast: [])
    }
    return all
  }
}

// Each entry is a big-endian word: a peer name, then an offered short ID or `request`.
extension CrashGateways.Announcement {
  private static let request: UInt16 = 0xFFFF

  /// Returns nil if the payload is malformed. Skips entries of unknown kinds.
  init?(payload: [UInt8]) {
    guard payload.count % 8 == 0, payload.count / 8 <= 2 * ShortID.count else { return nil }
    self.init()
    for start in stride(from: 0, to: payload.count, by: 8) {
      let word: UInt64 = payload[start..<start + 8].reduce(0) { $0 << 8 | UInt64($1) }
      let (name, value) = (PeerName(bits: word >> 16), UInt16(truncatingIfNeeded: word))
      guard name != .unknown else { return nil }
      if value == Self.request {
        requests.insert(name)
      } else if value < ShortID.count {
        offers[name] = ShortID(value)
      }
    }
  }

  var payload: [UInt8] {
    let offered: [UInt64] = offers.map { $0.key.bits << 16 | UInt64($0.value.number) }
    let requested: [UInt64] = requests.map { $0.bits << 16 | UInt64(Self.request) }
    return (offered + requested).sorted().flatMap { (word: UInt64) -> [UInt8] in
      stride(from: 56, through: 0, by: -8).map { UInt8(truncatingIfNeeded: word >> $0) }
    }
  }
}
