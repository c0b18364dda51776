// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh
import MeshTestSupport
import Sealing
import TestSupport
import Testing

/// A testbed for one `MeshStateMachine` with scripted fake peers.
///
/// The state machine has the name and address of host 1 in `MachineNetwork`.
struct MachineBench {
  /// A fake peer controlled by the test.
  struct Player {
    let number: UInt8
    var session: SessionCodec
    var connectionUID: UInt64
    /// Messages received from the state machine, except topology gossip.
    var heard: [(tag: MessageTag, payload: [UInt8])] = []
    var updates: [TopologyUpdate] = []
    var isClosed = false
  }

  static let name = MachineNetwork.name(1)

  let name: PeerName
  var machine: MeshStateMachine
  private(set) var now = MeshInstant(nanoseconds: 1_000_000_000)
  private(set) var players: [SessionIdentifier: Player] = [:]
  private(set) var notes: [MeshLogMessage] = []
  private(set) var probes: [OverlayProbe] = []
  private(set) var dials: [(link: SessionIdentifier, address: UnderlaySocketAddress)] = []
  private(set) var closed: Set<SessionIdentifier> = []
  private(set) var forgotten: [PeerName] = []
  /// An optional gossip channel owner.
  var tally: Tally?
  /// Peers whose keys the simulated data plane has no capacity for.
  var keysWithoutRoom: Set<PeerName> = []
  private(set) var sent: [SessionIdentifier: Int] = [:]
  private let password: Password?
  private var acceptedCount: UInt64 = 1 << 63

  init(
    seed: UInt64 = testSeed(), password: String? = nil,
    _ configure: (inout MeshStateMachine.Options) -> Void = { _ in }
  ) {
    var options = MeshStateMachine.Options(name: Self.name, uid: 1, nickname: "bench")
    self.password = password.map { Password(Array($0.utf8)) }
    options.password = self.password
    configure(&options)
    name = options.name
    machine = MeshStateMachine(options, random: SeededGenerator(seed: seed))
  }

  var report: MeshReport { machine.report(now: now) }
  var refusals: [String: UInt64] { report.counts.refusals }

  // MARK: Inputs

  /// Feeds an input to the state machine and processes the fake peers' responses.
  mutating func give(_ input: MeshInput) {
    var inputs = [input]
    while !inputs.isEmpty {
      for effect in machine.handle(inputs.removeFirst(), now: now) {
        switch effect {
        case .send(let link, let bytes):
          sent[link, default: 0] += bytes.count
          if let reply = handle(bytes, on: link) { inputs.append(.received(link, reply)) }
        case .close(let link):
          closed.insert(link)
          players[link]?.isClosed = true
        case .dial(let link, let address): dials.append((link, address))
        case .note(let note): notes.append(note)
        case .peersFound, .peersForgotten, .gossipDelivered, .stateWanted, .digestWanted,
          .authentication:
          if case .peersForgotten(let names) = effect { forgotten += names }
          if let answer = tally?.take(effect) { inputs.append(answer) }
        case .probe(let probe): probes.append(probe)
        case .keysAwaited: inputs.append(.keysRead(except: keysWithoutRoom))
        case .forwardingChanged, .bridge, .floodInterest: break
        }
      }
    }
  }

  mutating func wait(_ duration: Duration) {
    let end = now.advanced(by: duration)
    while let next = machine.nextDeadline, next <= end {
      now = max(now, next)
      give(.deadline)
    }
    now = end
  }

  /// Simulates an inbound connection that sends nothing.
  mutating func accept(from host: UInt8) -> SessionIdentifier {
    acceptedCount += 1
    let link = SessionIdentifier(acceptedCount)
    give(
      .accepted(
        link, remote: MachineNetwork.address(host, port: 50_000), local: MachineNetwork.address(1)))
    return link
  }

  /// Simulates an inbound connection and handshake from a fake peer.
  mutating func join(
    _ number: UInt8, _ change: (inout HandshakeFeatures) -> Void = { _ in }
  )
    -> SessionIdentifier
  {
    acceptedCount += 1
    let link = SessionIdentifier(acceptedCount)
    play(number, on: link, isOutbound: true, change)
    let remote = MachineNetwork.address(number, port: 50_000)
    give(.accepted(link, remote: remote, local: MachineNetwork.address(1)))
    return link
  }

  /// Completes an outbound dial and its handshake as a fake peer.
  mutating func answer(
    _ number: UInt8, _ dial: (link: SessionIdentifier, address: UnderlaySocketAddress)
  ) {
    play(number, on: dial.link, isOutbound: false)
    let local = MachineNetwork.address(1, port: 40_000)
    give(.dialed(dial.link, remote: dial.address, local: local))
  }

  private mutating func play(
    _ number: UInt8, on link: SessionIdentifier, isOutbound: Bool,
    _ change: (inout HandshakeFeatures) -> Void = { _ in }
  ) {
    var features = HandshakeFeatures(
      name: MachineNetwork.name(number), nickname: "player", uid: UInt64(number),
      connectionID: UInt64(number) << 32, shortID: ShortID(number), isTrusting: false,
      overlays: ["sleeve"], extensions: [])
    change(&features)
    var random = SeededGenerator(seed: testSeed(UInt64(number)))
    let options = SessionCodec.Options(
      isOutbound: isOutbound, password: password, keyPair: KeyPair(random: &random))
    players[link] = Player(
      number: number, session: SessionCodec(options, features: features.map),
      connectionUID: features.connectionID)
  }

  /// Delivers bytes to a fake peer and returns its reply.
  private mutating func handle(_ bytes: [UInt8], on link: SessionIdentifier) -> [UInt8]? {
    guard players[link] != nil else { return nil }
    let isFirst = sent[link] == bytes.count
    let greeting = isFirst ? players[link]?.session.start() ?? [] : []
    do throws(SessionError) {
      guard let progress = try players[link]?.session.receive(bytes) else { return nil }
      for event in progress.events {
        if case .message(let tag, let payload) = event { take(tag, payload, on: link) }
        if case .features(let map) = event, let features = try? HandshakeFeatures(map) {
          players[link]?.connectionUID ^= features.connectionID
        }
      }
      let reply = greeting + progress.reply
      return reply.isEmpty ? nil : reply
    } catch {
      return nil
    }
  }

  private mutating func take(_ tag: MessageTag, _ payload: [UInt8], on link: SessionIdentifier) {
    if tag == .gossip, let envelope = try? GossipEnvelope(gob: payload, isUnicast: false),
      envelope.channel == "topology", let update = try? TopologyUpdate(gob: envelope.payload)
    {
      #expect(envelope.source == name)
      players[link]?.updates.append(update)
    } else {
      players[link]?.heard.append((tag, payload))
    }
  }

  // MARK: Messages from fake peers

  mutating func say(_ tag: MessageTag, _ payload: [UInt8], on link: SessionIdentifier) throws {
    let bytes = try players[link]?.session.seal(tag, payload) ?? []
    give(.received(link, bytes))
  }

  /// Sends an overlay heartbeat from a fake peer.
  mutating func beat(_ overlay: OverlayKind = .sleeve, on link: SessionIdentifier) {
    guard let player = players[link] else { return }
    give(
      .special(
        OverlayControlFrame(
          overlay: overlay, peer: MachineNetwork.name(player.number),
          source: MachineNetwork.address(player.number),
          frameLength: overlay == .fastdp ? 1390 : 22,
          content: .heartbeat(
            connectionUID: player.connectionUID, announcedLength: overlay == .fastdp ? 1390 : 0))))
  }

  /// Sends gossip from a fake peer. `source` overrides the origin's host number.
  mutating func say(
    _ tag: MessageTag, _ channel: String, _ payload: [UInt8], source: UInt8? = nil,
    destination: UInt8? = nil, on link: SessionIdentifier
  ) throws {
    let number = try #require(source ?? players[link]?.number)
    let envelope = GossipEnvelope(
      channel: channel, source: MachineNetwork.name(number),
      destination: destination.map { MachineNetwork.name($0) }, payload: payload)
    try say(tag, envelope.gob, on: link)
  }

  /// Sends a topology update for host `number` from the fake peer on `link`.
  mutating func describe(
    _ number: UInt8, version: UInt64 = 1, connections: [PeerDescription.Connection],
    on link: SessionIdentifier
  ) throws {
    let peer = PeerDescription(
      name: MachineNetwork.name(number), nickname: "player", uid: UInt64(number), version: version,
      shortID: ShortID(number), connections: connections)
    try say(.gossip, "topology", TopologyUpdate(peers: [peer]).gob, on: link)
  }

  static func connection(
    to number: UInt8, address: String = "10.0.0.1:6783", isOutbound: Bool = true
  ) -> PeerDescription.Connection {
    PeerDescription.Connection(
      peer: MachineNetwork.name(number), address: address, isOutbound: isOutbound,
      isEstablished: true)
  }

  /// Drains a fake peer's received messages, omitting heartbeats and overlay control.
  mutating func takeHeard(on link: SessionIdentifier) -> [(tag: MessageTag, payload: [UInt8])] {
    defer { players[link]?.heard = [] }
    return (players[link]?.heard ?? []).filter { $0.tag != .heartbeat && $0.tag != .overlayControl }
  }

  /// Drains a fake peer's received topology updates.
  mutating func takeUpdates(on link: SessionIdentifier) -> [TopologyUpdate] {
    defer { players[link]?.updates = [] }
    return players[link]?.updates ?? []
  }
}
