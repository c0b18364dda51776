// SPDX-License-Identifier: Apache-2.0

import DNS
import Inet
import TestSupport
import Testing

/// Checks that registries converge despite loss, duplication, reordering, partitions and restarts.
/// `WEFT_SEED` reproduces a run.
@Suite struct RegistrySimulationTests {
  @Test(arguments: testSeeds(9))
  func allAgreeAfterTheLastChange(seed: UInt64) throws {
    var world = NamedWorld(hostCount: 6, seed: seed)
    for _ in 0..<1500 { try world.step() }
    try world.settle()
    try world.expectAgreement()
  }
}

/// A simulated cluster of DNS registries and their in-flight gossip.
private struct NamedWorld {
  private struct Message {
    let payload: [UInt8]
    let channel: NameGossipChannel
    let way: NameGossipDeliveryMode
    let source: PeerName
    let target: PeerName
    let time: Int64
  }

  private struct Name: Hashable {
    let hostname: String
    let container: String
    let address: IPv4Address
  }

  private var generator: SeededGenerator
  private var time = noon
  private var hosts: [PeerName: NameRegistry] = [:]
  private var names: [PeerName: Set<Name>] = [:]
  /// Each host's clock skew in seconds.
  private var skews: [PeerName: Int64] = [:]
  private var messages: [Message] = []
  /// Partitioned hosts.
  private var cutOff: Set<PeerName> = []
  private var heardCount = 0

  init(hostCount: Int, seed: UInt64) {
    generator = SeededGenerator(seed: seed)
    for number in 1...hostCount { start(PeerName(bits: UInt64(number))) }
  }

  private mutating func start(_ host: PeerName) {
    var registry = NameRegistry(name: host, random: generator)
    registry.acceptEntries(of: hosts.keys)
    for other in hosts.keys { hosts[other]?.acceptEntries(of: [host]) }
    hosts[host] = registry
    names[host] = []
    skews[host] = Int64(generator.number(below: 400)) - 200
  }

  private func clock(_ host: PeerName) -> Int64 { time + skews[host, default: 0] }

  private mutating func pick() -> PeerName {
    let sorted = hosts.keys.sorted()
    return sorted[generator.number(below: sorted.count)]
  }

  // MARK: Events

  mutating func step() throws {
    time += Int64(generator.number(below: 8))
    let host = pick()
    let now = clock(host)
    switch generator.number(below: 100) {
    case 0..<35: try add(host)
    case 35..<55: remove(host)
    case 55..<70: say(state(of: host), from: host, to: [pick()], .gossip)
    case 70: restart(host)
    case 71: kill(host)
    case 72: cut()
    case 73: heal()
    case 74: hosts[host]?.sweep(wallClock: now)
    default: break
    }
    tellChanges(host)
    for _ in 0..<generator.number(below: 6) { try deliver() }
  }

  private mutating func add(_ host: PeerName) throws {
    let number = generator.number(below: 12)
    let spelling = generator.number(below: 4) == 0 ? "C" : "c"
    let name = Name(
      hostname: "c\(number % 5).weave.local.", container: "container\(number)",
      address: IPv4Address(bits: 0x0A20_0000 + UInt32(number)))
    let hostname = spelling + name.hostname.dropFirst()
    try hosts[host]?.add(hostname, name.address, for: name.container)
    names[host, default: []].insert(name)
  }

  private mutating func remove(_ host: PeerName) {
    let container = "container\(generator.number(below: 12))"
    let mine = names[host, default: []].filter { $0.container == container }
    let now = clock(host)
    let count = hosts[host]?.remove(container: container, wallClock: now)
    #expect(count == mine.count, "\(generator)")
    names[host, default: []].subtract(mine)
  }

  private mutating func restart(_ host: PeerName) {
    hosts[host] = nil
    start(host)
  }

  private mutating func kill(_ host: PeerName) {
    guard hosts.count > 3 else {
      return start(PeerName(bits: UInt64(100 + generator.number(below: 50))))
    }
    hosts[host] = nil
    names[host] = nil
    cutOff.remove(host)
    for other in hosts.keys { hosts[other]?.dropEntries(of: [host]) }
  }

  private mutating func cut() {
    cutOff.insert(pick())
    // Some partitions last until each side has removed the other's peers.
    guard generator.number(below: 2) == 0 else { return }
    for host in hosts.keys {
      let others = hosts.keys.filter { cutOff.contains($0) != cutOff.contains(host) }
      hosts[host]?.dropEntries(of: others)
    }
  }

  private mutating func heal() {
    cutOff = []
    let all = Array(hosts.keys)
    for host in all { hosts[host]?.acceptEntries(of: all.filter { $0 != host }) }
  }

  // MARK: Messages

  private func state(of host: PeerName) -> [NameGossipPayload] {
    hosts[host]?.state(of: .names, wallClock: clock(host)).map {
      NameGossipPayload(channel: .names, payload: $0)
    } ?? []
  }

  private mutating func tellChanges(_ host: PeerName) {
    let now = clock(host)
    let gossipPayloads = hosts[host]?.takeGossipPayloads(wallClock: now) ?? []
    say(gossipPayloads, from: host, to: hosts.keys.sorted(), .broadcast)
  }

  private mutating func say(
    _ gossipPayloads: [NameGossipPayload], from host: PeerName, to targets: [PeerName],
    _ way: NameGossipDeliveryMode
  ) {
    for target in targets where target != host {
      for saying in gossipPayloads {
        messages.append(
          Message(
            payload: saying.payload, channel: saying.channel, way: way, source: host,
            target: target, time: time))
      }
    }
  }

  /// Picks a random in-flight message and delivers, drops or duplicates it.
  private mutating func deliver() throws {
    guard !messages.isEmpty else { return }
    let index = generator.number(below: messages.count)
    let message = messages[index]
    let isRepeated = generator.number(below: 8) == 0
    if !isRepeated { messages.remove(at: index) }
    if generator.number(below: 5) > 0 { try hand(over: message) }
  }

  private mutating func hand(over message: Message) throws {
    let target = message.target
    // A real connection would not delay a message this long.
    guard hosts[target] != nil, time - message.time < 400,
      cutOff.contains(target) == cutOff.contains(message.source)
    else { return }
    let now = clock(target)
    let onward = try hosts[target]?.handle(
      message.payload, on: message.channel, by: message.way, wallClock: now)
    heardCount += 1
    let gossipPayloads = (onward ?? []).map {
      NameGossipPayload(channel: message.channel, payload: $0)
    }
    if message.way == .gossip { say(gossipPayloads, from: target, to: [pick()], .gossip) }
    tellChanges(target)
  }

  // MARK: Convergence

  /// Heals partitions and gossips until convergence.
  mutating func settle() throws {
    heal()
    for _ in 0..<3 {
      for host in hosts.keys.sorted() {
        say(state(of: host), from: host, to: hosts.keys.sorted(), .gossip)
      }
      while let message = messages.popLast() { try hand(over: message) }
    }
  }

  func expectAgreement() throws {
    #expect(heardCount > 500, "\(generator)")
    let all = names.values.reduce(Set()) { $0.union($1) }
    #expect(!all.isEmpty)
    for (host, registry) in hosts {
      let live = registry.entries.filter(\.isLive)
      let seen = live.map {
        Name(hostname: $0.hostname.lowercased(), container: $0.container, address: $0.address)
      }
      #expect(Set(seen) == all, "\(host), \(generator)")
      #expect(live.count == names.values.reduce(0) { $0 + $1.count }, "\(host), \(generator)")
      for number in 0..<5 {
        let text = "c\(number).weave.local."
        let expected = Set(all.filter { $0.hostname == text }.map(\.address))
        let addresses = registry.table.addresses(of: name(text)) ?? []
        #expect(Set(addresses) == expected && addresses.count == expected.count, "\(generator)")
      }
      for number in 0..<12 {
        let address = IPv4Address(bits: 0x0A20_0000 + UInt32(number))
        let expected = all.filter { $0.address == address }.map(\.hostname).min()
        #expect(registry.table.name(of: address) == expected.map { name($0) }, "\(generator)")
      }
    }
  }
}
