// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import MeshTestSupport
import TestSupport
import Testing

/// Gossip channels under partitions, restarts and malformed messages.
@Suite struct ChannelTests {
  private let test = "ChannelTests"
  /// Counter increments per host.
  private let countOfEach = 30
  /// The host that sends malformed gossip.
  private let liar = 2
  private let restarted = [3, 4]

  @Test(arguments: WorldRun.runs(4))
  func everybodyAgreesInTheEnd(run: WorldRun) {
    let world = Self.world(run)
    world.pass(.seconds(20))
    count(in: world)
    disturb(world)
    // Dial backoff can reach minutes after a long outage.
    world.pass(.seconds(150))
    let time = world.pass(atMost: .seconds(900)) { world in
      world.disagreement(among: world.living) == nil && world.disagreementOfOwners == nil
    }
    guard world.isSound(in: test) else { return }
    guard time != nil, world.living.count == run.peerCount else {
      let problem = world.disagreement(among: world.living) ?? world.disagreementOfOwners
      return world.fail(problem ?? "hosts are missing", in: test)
    }
    // No increment was lost or duplicated.
    for number in world.owners where !restarted.contains(number) {
      let name = world.hosts[number].options.name
      let count = world.hosts[number].tally.counts[name]
      #expect(count == UInt64(countOfEach), "host \(number), \(run)")
    }
    speak(in: world)
    die(in: world)
  }

  // MARK: Setup and faults

  /// Builds a tree, which discovery turns into a full mesh for even seeds. The root has no channel
  /// and only relays.
  private static func world(_ run: WorldRun) -> World {
    let world = World(run)
    world.conditions.lossPer10000 = 100
    world.conditions.congestedCount = 10
    for number in 0..<run.peerCount {
      world.add {
        $0.hasDiscovery = run.seed % 2 == 0
        $0.channels = number == 0 ? [] : [Tally.channel]
        $0.digestedChannels = $0.channels
      }
      world.connect(number, to: parents(of: number))
    }
    return world
  }

  private static func parents(of number: Int) -> [Int] { number == 0 ? [] : [(number - 1) / 2] }

  private func count(in world: World) {
    for time in 0..<countOfEach {
      for number in world.living {
        let moment = Duration.milliseconds(time * 4000 + world.random.number(below: 4000))
        world.after(moment) { $0.count(number) }
      }
    }
  }

  private func disturb(_ world: World) {
    let liar = liar
    for second in [5, 45, 100] {
      // A truncated counter and an unknown message type.
      for payload in ["c123", "?"] {
        world.after(.seconds(second)) {
          $0.give(.sendGossip(Tally.channel, Array(payload.utf8), to: .everybody), to: liar)
        }
      }
    }
    for (index, number) in restarted.enumerated() {
      let moment = Duration.seconds(10 + 5 * index)
      world.after(moment) { if index == 0 { $0.stop(number) } else { $0.darken(number) } }
      world.after(moment + .seconds(2 + world.random.number(below: 20))) {
        $0.start(number, connectedTo: Self.parents(of: number))
      }
    }
    // Connections survive the first partition and queue their messages.
    for (start, length) in [(40, 30), (80, 65)] {
      let bit = world.random.number(below: 3)
      world.after(.seconds(start)) { $0.divide { $0 >> bit & 1 } }
      world.after(.seconds(start + length)) { $0.heal() }
    }
  }

  // MARK: Converged mesh

  /// Each channel member sends a broadcast, and a unicast to every other member.
  private func speak(in world: World) {
    let owners = world.owners
    for number in owners {
      world.say("to all", to: .everybody, from: number)
      for other in owners where other != number {
        world.say("to one", to: .peer(world.hosts[other].options.name), from: number)
      }
    }
    world.pass(.seconds(20))
    guard world.isSound(in: test) else { return }
    for number in owners {
      let words = world.hosts[number].tally.words
      let others = owners.filter { $0 != number }.map { world.hosts[$0].options.name }
      for (way, word) in [(GossipMessage.DeliveryMode.broadcast, "wto all"), (.unicast, "wto one")]
      {
        let heard = words.filter { $0.way == way && $0.payload == Array(word.utf8) }
        #expect(heard.map(\.source).sorted() == others, "host \(number) by \(way), \(world.run)")
      }
      #expect(words.count == 2 * others.count, "host \(number), \(world.run)")
    }
  }

  /// Powers off a leaf host and expects the others to remove it.
  private func die(in world: World) {
    let last = world.run.peerCount - 1
    let name = world.hosts[last].options.name
    world.darken(last)
    world.pass(.seconds(90))
    guard world.isSound(in: test) else { return }
    for number in world.owners {
      let tally = world.hosts[number].tally
      #expect(tally.forgotten.last == name, "host \(number), \(world.run)")
      #expect(tally.counts[name] == nil && !tally.others.contains(name), "\(world.run)")
    }
    if let problem = world.disagreementOfOwners { world.fail(problem, in: test) }
  }
}

extension World {
  /// Running hosts that subscribe to a channel.
  fileprivate var owners: [Int] { living.filter { !hosts[$0].options.channels.isEmpty } }

  fileprivate func count(_ number: Int) {
    guard owners.contains(number) else { return }
    let input = hosts[number].tally.count()
    give(input, to: number)
  }

  fileprivate func say(_ word: String, to audience: GossipRecipients, from number: Int) {
    give(hosts[number].tally.say(word, to: audience), to: number)
  }

  /// Describes the first mismatch in members' counters or peer sets, or is nil.
  fileprivate var disagreementOfOwners: String? {
    let names = Set(living.map { hosts[$0].options.name })
    let counts = owners.first.map { hosts[$0].tally.counts }
    for number in owners {
      let tally = hosts[number].tally
      guard tally.others.union([tally.own]) == names else {
        return "the owner of host \(number) knows \(tally.others.count) others"
      }
      guard tally.counts == counts else {
        return "host \(number) has the counters \(tally.counts.sorted { $0.key < $1.key })"
      }
    }
    return nil
  }
}
