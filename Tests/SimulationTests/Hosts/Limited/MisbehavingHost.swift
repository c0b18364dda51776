// SPDX-License-Identifier: Apache-2.0

import DNSComponents
import DataplaneTestSupport
import IPAMComponents
import Inet
import Replication
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import IPAM
@testable import Membership
@testable import Mesh
@testable import MeshComponents

/// Makes the vps of a `LimitedCluster` send what an honest daemon never would.
final class MisbehavingHost {
  typealias Message = HostTap.Message
  typealias Machine = HostWorld.Machine

  /// A new channel needs a case here, and well-formed `payloads`.
  enum Channel: String, CaseIterable {
    case topology, nameserver
    case addresses = "IPallocation"
    case subnets = "weft-subnets"
    case loans = "weft-loans"
    case networks = "weft-networks"
    case weights = "weft-weights"
    case directory = "weft-directory"
    case membership = "weft-membership"
    case grants = "weft-grants"
    case ephemeral = "weft-ephemeral"
    case gateways = "weft-gateways"
    case queries = "weft-queries"
    case unknown = "of-a-later-version"
    case limitedQueries = "weft-limited-queries"
    case views = "weft-views"
    case upgrade = "weft-upgrade"
    case tunnels = "weft-tunnels"
    case relayed = "weft-relayed"
    case paths = "weft-paths"
    case namesakes = "weft-namesakes"
    case echo = "weft-echo"

    /// The channels whose owners have to distrust what they receive.
    static let open: Set<Channel> = [
      .limitedQueries, .views, .upgrade, .tunnels, .relayed, .paths, .namesakes, .echo,
    ]
  }

  /// Marks the host's records and frames.
  static let mark: String = "intruder"
  /// A machine in a member's LAN, which the host names as its own address.
  static let decoy: IPv4Address = read("192.168.77.1")
  /// Lacks the host's prefix, but is free to be claimed.
  static let spareMAC = MACAddress(bits: 0x0242_A4BB_CECF)
  private static let stranger = PeerName(bits: 0x0600_0000_0001)

  /// The version of the forged descriptions of peers.
  var claimedVersion: UInt64 = 1 << 40
  /// Replaces the simulated topology, roster and addresses in the messages.
  var realHost: StolenHost?
  private let cluster: LimitedCluster
  private var random: SeededGenerator
  private var vps: Machine { cluster.vps }
  private var names: [PeerName] { cluster.world.machines.map(\.name) + [Self.stranger] }
  private var knownPeers: [PeerName: PeerDescription] {
    (realHost?.mesh ?? vps.mesh)?.gossip.topology.peers ?? [:]
  }
  private var addresses: [String] {
    realHost?.setup.addresses ?? cluster.world.containers.map(\.address.description)
  }
  private var neighbours: [Machine] {
    cluster.members.filter { !cluster.world.wire.cuts.contains([$0.number, vps.number]) }
  }

  /// Gives the host a network, names, a policy and a service of its own, to gossip about.
  init(_ cluster: LimitedCluster) throws {
    self.cluster = cluster
    random = SeededGenerator(seed: cluster.world.random.next())
    let subnet: IPv4Prefix = read("10.42.0.0/24")
    try cluster.claim(Self.mark, subnet, on: vps)
    try cluster.attach("\(Self.mark)-db", in: subnet, on: vps)
    try cluster.attach("\(LimitedCluster.shown)0", in: subnet, on: vps)
    try cluster.addRecords(named: Self.mark, in: subnet, on: vps)
    try sendClaims()
  }

  private func pick<Element>(_ choices: [Element]) -> Element {
    choices[random.number(below: choices.count)]
  }

  private func fuzzed(_ original: [UInt8]) -> [UInt8] {
    var bytes: [UInt8] = original
    for _ in 0...random.number(below: 3) {
      let place: Int = random.number(below: bytes.count + 1)
      let end: Int = min(bytes.count, place + pick([1, 1, 2, 8]))
      switch random.number(below: 6) {
      case 0: bytes.removeSubrange(place...)
      case 1: bytes.insert(contentsOf: random.bytes(pick([1, 6, 32])), at: place)
      case 2: bytes[place..<end] = ArraySlice(repeating: pick([0, 255]), count: end - place)
      default: bytes[place..<end] = random.bytes(end - place)[...]
      }
    }
    return bytes
  }

  // MARK: Messages

  /// Sends every message to some member, slowly enough that the rate limits hide nothing.
  func sendMessages(areFuzzed: Bool) throws {
    let member: Machine = pick(neighbours)
    let all: [Message] = try messages(for: member, areFuzzed: areFuzzed)
    for start in stride(from: 0, to: all.count, by: 16) {
      try send(all[start...].prefix(16), to: member)
    }
  }

  func messages(for member: Machine, areFuzzed: Bool) throws -> [Message] {
    let tags: [MessageTag] = (0...255).compactMap(MessageTag.init)
    let gossip = try Channel.allCases.flatMap { one in try payloads(on: one).map { (one, $0) } }
    var all: [Message] = tags.flatMap { tag in
      payloads(of: tag, for: member, areFuzzed ? gossip.map { ($0, fuzzed($1)) } : gossip)
        .map {
          (tag, areFuzzed && (tag != .gossipUnicast || pick([true, false])) ? fuzzed($0) : $0)
        }
    }
    if areFuzzed { all += cluster.tap.sent.suffix(64).map { ($0, pick([$1, fuzzed($1)])) } }
    // This one ends the session, which loses the rest of its batch.
    all.append(
      (.overlayControl, [0, SessionUpgrade.refusalSubTag, Refusal.Cause.removed.rawValue]))
    if areFuzzed { all.shuffle(using: &random) }
    return all
  }

  /// Sends 4 MB at once for home to pass on to another member.
  func flood() throws {
    let envelope = GossipEnvelope(
      channel: Channel.views.rawValue, source: vps.name, destination: cluster.members.last?.name,
      payload: zeroFrame(4000))
    try send(ArraySlice(repeating: (.gossipUnicast, envelope.gob), count: 1000), to: cluster.home)
  }

  private func send(_ messages: ArraySlice<Message>, to member: Machine) throws {
    try cluster.wait(120, "vps has a session") { cluster.tap.send(messages, to: member) }
    cluster.world.pass(.milliseconds(64))
  }

  private func payloads(
    of tag: MessageTag, for member: Machine, _ gossip: [(Channel, [UInt8])]
  ) -> [[UInt8]] {
    switch tag {
    case .heartbeat, .legacyEstablished, .legacyFragmentationReceived, .legacyPathMTUVerified:
      return [[], random.bytes(2)]
    case .digest: return digests.map(\.bytes)
    case .overlayControl: return controlMessages
    case .gossip, .gossipBroadcast, .gossipUnicast:
      let others: [PeerName] = cluster.members.map(\.name).filter { $0 != member.name }
      return gossip.flatMap { channel, payload in
        var ends: [(PeerName, PeerName)] = [(vps.name, member.name), (pick(others), member.name)]
        if tag == .gossipUnicast { ends += [(vps.name, pick(others)), (pick(names), pick(names))] }
        return ends.map {
          GossipEnvelope(
            channel: channel.rawValue, source: $0, destination: tag == .gossipUnicast ? $1 : nil,
            payload: payload
          ).gob
        }
      }
    }
  }

  private func payloads(on channel: Channel) throws -> [[UInt8]] {
    switch channel {
    case .topology: return [TopologyUpdate(peers: names.map(description)).gob]
    case .addresses: return [try ownRing()]
    case .nameserver, .networks, .directory:
      let state: [[UInt8]] = ownState(on: channel)
      try cluster.check(!state.isEmpty, "vps has state on \(channel)")
      return state + [[]]
    case .loans:
      let loan = Loan(
        range: AddressRange(LimitedCluster.closed), version: 9, borrower: PeerName(bits: 2),
        termSeconds: 600)
      return [LoanMessage.update([loan]).bytes, LoanMessage.audit([loan]).bytes]
    case .subnets:
      let ring = SubnetRingID(read("172.22.1.0/24"), created: 1)
      return [Array("\(ring)\n".utf8) + (try ownRing())]
    case .weights, .upgrade, .unknown: return ownState(on: channel) + [[]]
    case .membership, .grants, .ephemeral: return [try widerGrant(), RosterMessage.poll.bytes]
    case .gateways:
      return [CrashGateways.Announcement(offers: [Self.stranger: ShortID(truncating: 1)]).payload]
    case .queries, .limitedQueries: return [[1] + random.bytes(8) + Array("GET /status ".utf8)]
    case .views: return try views()
    case .tunnels, .relayed, .paths: return (1...4).map { [$0] + random.bytes(8 + 32) }
    case .namesakes:
      let member: Machine = pick(cluster.members)
      let uid: UInt64 = knownPeers[member.name]?.uid ?? member.mesh?.context.options.uid ?? 0
      return [.question, .answer, .kept, .refused].map {
        NameConflictMessage($0, uid: uid, nickname: Self.mark).payload
      }
    case .echo: return (0...1).map { [$0] + random.bytes(8) }
    }
  }

  /// Returns what the host's components would gossip if it were a full member.
  private func ownState(on channel: Channel) -> [[UInt8]] {
    guard let parts: Dispatcher = vps.daemon?.dispatcher else { return [] }
    let owners: [(any Component)?] = [parts.names, parts.networks, parts.cluster.replicator]
    var (outbox, state) = (EventOutbox(), [[UInt8]]())
    let event = Event.stateWanted(GossipChannel(channel.rawValue), by: .neighbours)
    for owner in owners { owner?.handle(event, at: cluster.world.now, &outbox) }
    while let message = outbox.next() {
      if case .peers(.sendGossip(_, let payload, _)) = message { state.append(payload) }
    }
    return state
  }

  private func ownRing() throws -> [UInt8] {
    var allocator: AddressAllocator = try #require(vps.allocators).main
    return allocator.state(
      at: cluster.world.now.time, wallClock: cluster.world.clock.timeOfDay(on: vps.number))
  }

  private func widerGrant() throws -> [UInt8] {
    let network = Grant.Network(
      name: Self.mark, subnet: LimitedCluster.closed, block: read("10.41.0.224/28"), created: 1)
    let id: UInt32? = realHost?.enrolment.host.grant ?? vps.options.macPrefix
    let grant = Grant(id: id ?? 0, version: 1 << 40, networks: [network])
    return RosterMessage.withGrants(
      try (realHost?.enrolment.roster ?? cluster.roster).bundle, [grant]
    ).bytes
  }

  /// Claims the addresses and MAC addresses of all containers.
  private var claims: [UInt8] {
    let all: [SimulatedContainer] = cluster.world.containers
    let macs: [String] = (all.map(\.mac) + [Self.spareMAC]).map(\.description)
    return Array(#"{"addresses":\#(addresses),"macs":\#(macs)}"#.utf8)
  }

  private func sendClaims() throws {
    for member in cluster.members {
      let part: [UInt8] = [1, ViewPart.records.rawValue, 9] + claims
      try cluster.request(on: vps) {
        $1.send(.peers(.sendGossip(.views, part, to: .peer(member.name))))
      }
    }
    cluster.world.pass(.seconds(1))
  }

  private func views() throws -> [[UInt8]] {
    let entries: [String] = addresses.flatMap { address in
      ["claimed", "\(Self.mark).weave.local."].map { #"{"name":"\#($0)","address":"\#(address)"}"# }
    }
    return try ViewPart.allCases.flatMap { part -> [[UInt8]] in
      let bodies: [[UInt8]] =
        switch part {
        case .membership, .ephemeralHosts: [try widerGrant()]
        case .records:
          ownState(on: .directory) + [claims]
        case .names: [Array(#"{"entries":[\#(entries.joined(separator: ","))]}"#.utf8)]
        }
      return bodies.map { [1, part.rawValue, 9] + $0 } + [[pick([2, 3]), part.rawValue, 1]]
    }
  }

  /// Describes a peer with a member's short ID, and with connections to all hosts at the decoy.
  private func description(of name: PeerName) -> PeerDescription {
    let known: [PeerName: PeerDescription] = knownPeers
    return PeerDescription(
      name: name, nickname: Self.mark, uid: known[name]?.uid ?? 1,
      version: claimedVersion, shortID: known[pick(cluster.members).name]?.shortID,
      connections: names.sorted().filter { $0 != name }.map {
        .init(peer: $0, address: "\(Self.decoy):6783", isOutbound: true, isEstablished: true)
      })
  }

  private var digests: [DigestMessage] {
    let changes = names.sorted().map { PeerDescriptionDelta(peer: description(of: $0)) }
    var all: [DigestMessage] = [
      .changes(changes), .versions(changes.map { PeerDescriptionVersion(of: $0.peer) }),
      .wanted(names.sorted()), .silentWanted, .silent(names.sorted()),
    ]
    for channel in Channel.allCases.map({ GossipChannel($0.rawValue) }) {
      all += [
        .total(channel, 1, wantsAnswer: true), .pull(channel, GossipDigest()), .pulled(channel, 1),
      ]
    }
    return all + changes.map { .changes([$0]) }
  }

  private var controlMessages: [[UInt8]] {
    let (decoy, now) = (UnderlaySocketAddress(Self.decoy, port: 6783), cluster.world.now)
    let leg = RelayLeg(flags: [.isUp, .isFresh, .isStraight], frameLengthMax: 1400, queriedAt: now)
    let paths: [PathMessage] = [
      .addresses(PathCandidates(local: [decoy], reflected: [decoy])), .seenAt(decoy), .ping(1),
      .pong(1), .legQuery(pick(names), at: now, isInBurst: true, wantsPromise: true),
      .leg(pick(names), leg),
    ]
    var all: [[UInt8]] = paths.map { [0, PathMessage.subTag] + $0.bytes }
    all.append([0, AddressReflection.reportSubTag] + decoy.wireBytes)
    // Weave Net's subtags count from 0, and Weft's from 128.
    for subTag: UInt8 in [0..<8, 128..<160].joined() where subTag != SessionUpgrade.refusalSubTag {
      all.append([pick([0, 0, 1]), subTag] + random.bytes(pick([0, 2, 8, 33])))
    }
    return all
  }

  // MARK: Frames

  /// Sends frames in which each field is either as granted or that of someone else.
  func sendFrames(count: Int) {
    for _ in 0..<count / 8 {
      let member: Machine = pick(neighbours)
      cluster.tap.send(records: (0..<8).flatMap { _ in record(through: member) }, to: member)
      // Without encryption, as from a trusted subnet.
      let ids: [UInt16] = [pick(cluster.world.machines), member].map {
        $0.mesh?.forwarding.shortID?.number ?? 0
      }
      let plain: [UInt8] = FrameBuilder(source: vps.address, destination: member.address).vxlan(
        network: meshNetwork(from: ids[0], to: ids[1]), inner: frame(for: member),
        destinationPort: 6784)
      cluster.world.carry(plain, from: vps)
      cluster.world.pass(.milliseconds(2))
    }
    cluster.world.pass(.milliseconds(50))
  }

  private func record(through member: Machine) -> [UInt8] {
    let target: Machine = pick([member, pick(cluster.members)])
    var frame: [UInt8] = frame(for: target)
    if target !== member {
      frame = pick([frame, cluster.tap.envelope(frame, for: target.name) ?? frame])
    }
    return sleeveRecord(from: pick([vps.name, pick(names)]), to: target.name, frame)
  }

  private func frame(for member: Machine) -> [UInt8] {
    let all: [SimulatedContainer] = cluster.world.containers
    var builder: FrameBuilder = cluster.builder(
      from: cluster.proxy, to: pick(all.filter { $0.host == member.number }).number)
    let gateway: UInt64 = 0x0A00_0000_0003 | UInt64(member.address.bits) << 4
    for _ in 0..<2 {
      switch random.number(below: 8) {
      case 0: builder.sourceMAC = pick(all.map(\.mac) + [Self.spareMAC])
      case 1: builder.source = pick([pick(all).address, Self.decoy])
      case 2: builder.destination = pick([pick(all).address, Self.decoy])
      case 3: builder.destinationMAC = MACAddress(bits: pick([pick(all).mac.bits, gateway, 2]))
      case 4: builder.destinationMAC = MACAddress(bits: pick([0xFFFF_FFFF_FFFF, 0x0100_5E00_0001]))
      default: break
      }
    }
    let datagram: [UInt8] = builder.udp(sourcePort: 1, destinationPort: 53)
    let frame: [UInt8] =
      switch random.number(below: 7) {
      case 0: builder.arpRequest()
      case 1: builder.tcp(sourcePort: 1, destinationPort: 22)
      case 2: builder.echoRequest()
      case 3: inIPv6(datagram)
      case 4: builder.ethernet(type: 0x8100, payload: [0, 0] + datagram[12...])
      default: datagram
      }
    return pick([frame, frame, fuzzed(frame)]) + Self.mark.utf8
  }
}
