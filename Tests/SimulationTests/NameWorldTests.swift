// SPDX-License-Identifier: Apache-2.0

import DNS
import Foundation
import Inet
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import DNSComponents
@testable import Mesh

/// DNS record gossip over the real mesh protocol.
@Suite struct NameWorldTests {
  private let test = "NameWorldTests"
  /// The number of DNS record additions and removals.
  private static let changeCount =
    ProcessInfo.processInfo.environment["WEFT_WORLD_CHANGES"].flatMap { Int($0) }
    ?? (WorldRun.isSoak ? 100_000 : 1000)

  @Test(arguments: WorldRun.runs(2).prefix(2))
  func allAgreeSecondsAfterTheLastChange(run: WorldRun) {
    let world = World(run)
    for number in 0..<run.peerCount {
      world.addWithNames()
      world.connect(number, to: number == 0 ? [] : [(number - 1) / 2])
    }
    world.pass(.seconds(60))
    var rest = Self.changeCount
    while rest > 0 {
      // Restart a daemon in every round but the last.
      if rest > 2500 { world.restartNames(world.random.number(below: run.peerCount)) }
      for index in 0..<min(rest, 2500) {
        world.after(.milliseconds(index * 4)) { $0.changeNames() }
      }
      rest -= 2500
      world.pass(.seconds(10))
    }
    let time = world.pass(atMost: .seconds(5)) { $0.disagreementOfNames == nil }
    guard world.isSound(in: test) else { return }
    guard time != nil else {
      return world.fail(world.disagreementOfNames ?? "too late", in: test)
    }
    if WorldRun.hasFigures {
      print("figure: \(Self.changeCount) changes, agreed after \(time ?? .zero)")
    }
  }
}

extension World {
  private var wallClock: Int64 { 1_700_000_000 + Int64(now.nanoseconds / 1_000_000_000) }

  /// Adds a host that subscribes to the DNS gossip channels.
  @discardableResult
  func addWithNames(_ configure: (inout MeshStateMachine.Options) -> Void = { _ in }) -> Int {
    let number = add {
      $0.channels = Set(DNSController.channels)
      $0.digestedChannels = $0.channels
      configure(&$0)
    }
    beginNames(number)
    return number
  }

  fileprivate func beginNames(_ number: Int) {
    hosts[number].nameDigests = DNSGossipDigests()
    hosts[number].names = NameRegistry(
      name: hosts[number].options.name, random: SeededGenerator(seed: random.next()))
  }

  /// Restarts a daemon with an empty DNS registry.
  fileprivate func restartNames(_ number: Int) {
    stop(number)
    after(.seconds(1)) { world in
      world.beginNames(number)
      world.start(number, connectedTo: number == 0 ? [1, 2] : [(number - 1) / 2])
    }
  }

  /// Adds or removes a random container's DNS record.
  fileprivate func changeNames() {
    guard let number = living.randomElement(using: &random) else { return }
    let container = random.number(below: 100)
    if random.number(below: 3) == 0 {
      hosts[number].names?.remove(container: "c\(container)", wallClock: wallClock)
    } else {
      _ = try? hosts[number].names?.add(
        "c\(container).weave.local", IPv4Address(bits: 0x0A20_0000 + UInt32(container)),
        for: "c\(container)")
    }
    tellNames(number)
  }

  func tellNames(_ number: Int) {
    for saying in hosts[number].names?.takeGossipPayloads(wallClock: wallClock) ?? [] {
      give(
        .sendGossip(GossipChannel(saying.channel.rawValue), saying.payload, to: .everybody),
        to: number)
    }
  }

  func hearOfNames(_ effect: MeshEffect, _ number: Int) {
    switch effect {
    case .peersFound(let names): hosts[number].names?.acceptEntries(of: names)
    case .peersForgotten(let names): hosts[number].names?.dropEntries(of: names)
    case .stateWanted(let channel, let audience):
      guard let own = NameGossipChannel(rawValue: channel.name), let names = hosts[number].names
      else { return }
      let time = wallClock
      let state = hosts[number].nameDigests.state(
        of: own, in: names, for: audience, wallClock: time)
      for payload in state { give(.sendGossip(channel, payload, to: audience), to: number) }
    case .digestWanted(let channel):
      guard let own = NameGossipChannel(rawValue: channel.name), let names = hosts[number].names
      else { return }
      let digest = hosts[number].nameDigests.digest(of: own, in: names, wallClock: wallClock)
      give(.digest(channel, digest), to: number)
    case .gossipDelivered(let message):
      guard let channel = NameGossipChannel(rawValue: message.channel.name) else { return }
      let way: NameGossipDeliveryMode = message.way == .broadcast ? .broadcast : .gossip
      do {
        let onward = try hosts[number].names?.handle(
          message.payload, on: channel, by: way, wallClock: wallClock)
        for payload in onward ?? [] {
          give(.sendGossip(message.channel, payload, to: message.onward), to: number)
        }
      } catch {
        give(.refuse(message, problem: "\(error)"), to: number)
      }
    default: return
    }
    tellNames(number)
  }

  fileprivate var disagreementOfNames: String? { disagreementOfNames(among: living) }

  /// Describes the first host whose DNS records have not converged, or returns nil.
  func disagreementOfNames(among numbers: [Int]) -> String? {
    func live(_ number: Int) -> [GossipedDNSRecord] {
      hosts[number].names?.entries.filter(\.isLive) ?? []
    }
    let all = Set(
      numbers.flatMap { number in live(number).filter { $0.origin == hosts[number].options.name } })
    return numbers.first { Set(live($0)) != all }.map {
      "host \($0) knows \(live($0).count) names, and there are \(all.count)"
    }
  }
}
