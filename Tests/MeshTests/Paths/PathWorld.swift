// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import TestSupport
import Testing

/// Hosts with keys at different sites, between which frames flow along the forwarding tables.
struct PathWorld {
  struct Flow {
    var from: UInt8
    var to: UInt8
    var framesPerSecond: UInt64 = 20
    var isLong = true
  }

  var network: MachineNetwork
  var flows: [Flow] = []
  /// How often the way of the first flow has changed.
  private(set) var changeCount = 0
  private var lastWay: Way?

  /// The hosts that a frame passes, and whether a hop uses TCP.
  struct Way: Equatable {
    var hosts: [UInt8]
    var usesTCP = false
  }

  /// The hosts from 1 to `publicCount` are public. All others dial host 1 from behind their NATs.
  init(
    publicCount: UInt8, nats: [SimulatedNAT.Kind] = [], isLAN: Bool = false,
    seed: UInt64 = testSeed(),
    lines: (inout SimulatedLines) -> Void = { _ in },
    options: (inout MeshStateMachine.Options) -> Void = { _ in }
  ) {
    var internet = SimulatedInternet()
    for (number, kind) in zip((publicCount + 1)..., nats) {
      (internet.nats[number], internet.siteOfHost[number]) = (
        SimulatedNAT(kind, site: number), number
      )
    }
    network = MachineNetwork(seed: seed)
    (network.internet, network.keyDelay) = (internet, .milliseconds(5))
    lines(&network.lines)
    let all = 1...publicCount + UInt8(nats.count)
    let judge = ListJudge(certified: Array(all))
    for number in all {
      network.add(number) {
        ($0.identity, $0.traversalPorts) = (judge.identity(number), 61_184..<62_208)
        $0.hasFrameStreams = true
        options(&$0)
      }
      let address = MachineNetwork.address(number).address
      network.give(
        .addresses([address], networks: [UnderlayPrefix(address, clamping: isLAN ? 8 : 32)]),
        to: number)
      if number > 1 { network.connect(number, to: 1) }
    }
    run(seconds: 30)
  }

  /// Follows the next hops. Returns nil if a host has no route or no key, and fails on a loop.
  func way(from source: UInt8, to destination: UInt8) -> Way? {
    var way = Way(hosts: [source])
    while let host = way.hosts.last, host != destination {
      guard let state = network.read(host)?.mergingDirectLinks(canSend: { _ in true }),
        let hop = state.peers.first(where: { $0.name == MachineNetwork.name(destination) })?.nextHop
      else { return nil }
      let next = UInt8(truncatingIfNeeded: hop.bits)
      guard !way.hosts.contains(next) else {
        Issue.record("frames loop through \(way.hosts)")
        return nil
      }
      let neighbour = state.neighbours.first { $0.name == hop }
      if neighbour?.directPath == nil, neighbour?.sleeve?.bridge != nil { way.usesTCP = true }
      way.hosts.append(next)
    }
    guard way.hosts.count > 2 else { return way }
    let key = network.read(source)?.endToEnd[MachineNetwork.name(destination)]?.sealing
    let openings = network.read(destination)?.endToEnd[MachineNetwork.name(source)]?.openings
    return openings?.contains { key?.isSame(as: $0) == true } == true ? way : nil
  }

  func status(at host: UInt8, of peer: UInt8) -> MeshPathStatus? {
    network.report(host).paths[MachineNetwork.name(peer)]
  }

  /// Returns the seconds until the condition holds, or nil if it does not within `seconds`.
  @discardableResult
  mutating func run(seconds: Int, until: (PathWorld) -> Bool = { _ in false }) -> Int? {
    for second in 0..<seconds {
      if until(self) { return second }
      network.run(for: .seconds(1))
      countFrames()
    }
    return until(self) ? seconds : nil
  }

  private mutating func countFrames() {
    network.lines.loaded = []
    for (index, flow) in flows.enumerated() where network.hosts[flow.from]?.isUp == true {
      let way = way(from: flow.from, to: flow.to)
      if index == 0 {
        if lastWay != nil, way != lastWay { changeCount += 1 }
        lastWay = way ?? Way(hosts: [])
      }
      guard let way else { continue }
      var hops = zip(way.hosts, way.hosts.dropFirst()).map { [$0, $1] }
      let isOpen = hops.allSatisfy { network.passes($0[0], $0[1], overTCP: way.usesTCP) }
      if !way.usesTCP { network.lines.loaded.formUnion(hops.map { $0.sorted() }) }
      for hop in hops where !way.usesTCP {
        let percent = network.lines[hop[0], hop[1]].lostFramePercent
        network.lines.missedCounts[hop, default: 0] += flow.framesPerSecond * percent / 100
      }
      for hop in hops where flow.isLong {
        network.lines.longCounts[hop, default: 0] += flow.framesPerSecond
      }
      if hops.count > 1 { hops.append([flow.from, flow.to]) }
      for hop in hops {
        network.lines.sentCounts[hop, default: 0] += flow.framesPerSecond
        if isOpen { network.lines.receivedCounts[hop, default: 0] += flow.framesPerSecond }
      }
    }
    for (number, host) in network.hosts.sorted(by: { $0.key < $1.key }) where host.isUp {
      var counts: [PeerName: PeerPacketCounts] = [:]
      for name in host.machine.peersWithPathTables {
        let peer = UInt8(truncatingIfNeeded: name.bits)
        counts[name] = PeerPacketCounts(
          sent: network.lines.sentCounts[[number, peer]] ?? 0,
          received: network.lines.receivedCounts[[peer, number]] ?? 0,
          missed: network.lines.missedCounts[[peer, number]] ?? 0)
        counts[name]?.sentLong = network.lines.longCounts[[number, peer]] ?? 0
      }
      network.give(.traffic(counts), to: number)
    }
  }
}
