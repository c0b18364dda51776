// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import FoundationEssentials
import IPAM
import IPAMAPI
import Inet
import Logging
import Mesh
import Presence
import Store
import TestSupport
import Testing

@testable import IPAMComponents

/// Three hosts whose messages arrive in an order that the seed determines.
final class NetworkCluster {
  let range: IPv4Prefix
  let peers: [PeerName] = (1...3).compactMap { PeerName(bits: $0) }
  var hosts: [NetworkController] = []
  var stores: [StoredState] = Array(repeating: StoredState(), count: 3)
  var blocked: [Set<IPv4Prefix>] = [[], [], []]
  var isolated: [Set<IPv4Prefix>] = [[], [], []]
  var rings: [[SubnetRingID]] = [[], [], []]
  /// The hosts that were told to create a ring.
  var founders: [Int] = []
  /// By host, a route that overlaps every subnet.
  var routes: [Int: String] = [:]
  /// A host whose messages lack the fields that 0.4.0 does not know.
  var older: Int?
  /// The hosts that own addresses when a subnet is given.
  lazy var owners = Set(peers)
  /// By host, the hosts seen in the last hour.
  var recentPeers: [Int: Set<PeerName>] = [:]
  var departed: Set<PeerName> = []
  var now = MeshInstant(nanoseconds: 1)
  /// A host that neither sends nor receives.
  var silent: Int?
  /// A host that, like 0.5.0, proposes without regard to unreachable hosts.
  var heedless: Int?
  private var tables = Array(repeating: PresenceTable(), count: 3)
  private var inFlight: [(host: Int, message: GossipMessage)] = []
  private var random = GossipHash()

  init(range: String = "10.32.0.0/12", seed: UInt64 = testSeed(0)) throws {
    self.range = try #require(IPv4Prefix(range))
    random.add(seed)
    hosts = try (0..<3).map(start)
    for host in 0..<3 { learn(.found(peers.filter { $0 != peers[host] }), on: host) }
  }

  func start(_ host: Int) throws -> NetworkController {
    tables[host] = PresenceTable()
    return NetworkController(
      .init(range: range, start: .observer), name: peers[host], nickname: "h\(host)",
      saved: try SavedNetworks(stores[host], from: ""),
      logger: Logger(label: "") { _ in SwiftLogNoOpLogHandler() }, at: now,
      wallClock: { [unowned self] in Int(now.seconds) },
      route: { [unowned self] _ in routes[host] }, title: { "h\($0.bits - 1)" },
      recentPeers: { [unowned self] in recentPeers[host] ?? [] },
      hasDeparted: { [unowned self] in departed.contains($0) })
  }

  func on<Value>(
    _ host: Int, _ body: (NetworkController, inout EventOutbox) throws -> Value
  ) rethrows -> Value {
    var outbox = EventOutbox()
    let value: Value = try body(hosts[host], &outbox)
    while let message = outbox.next() ?? (outbox.published() ? outbox.next() : nil) {
      switch message {
      case .presence(let input):
        guard let change = tables[host].apply(input, at: now.time) else { break }
        hosts[host].handle(.presence(change), at: now, &outbox)
      case .effect(.sendOnceSaved(let channel, let payload, let peer)):
        outbox.send(.peers(.sendGossip(channel, payload, to: .peer(peer))))
      case .blockedSubnets(let subnets): blocked[host] = subnets
      case .isolatedSubnets(let subnets): isolated[host] = subnets
      case .subnetRings(let current): rings[host] = current
      case .ringWanted(_, isNew: true): founders.append(host)
      case .effect(.save(let changes, _)):
        for case .record(let key, let json) in changes { stores[host].records[key] = json }
      case .peers(.sendGossip(let channel, let payload, let to)) where host != silent:
        let message = GossipMessage(
          downgraded(payload, from: host, to: to), on: channel,
          by: to == .everybody ? .broadcast : .unicast, source: peers[host], neighbour: peers[host])
        for other in 0..<3 where other != host && other != silent {
          if to == .everybody || to == .peer(peers[other]) { inFlight.append((other, message)) }
        }
      default: break
      }
    }
    return value
  }

  private func downgraded(_ payload: [UInt8], from host: Int, to: GossipRecipients) -> [UInt8] {
    guard host == older || heedless != nil else { return payload }
    var message = try? JSONCoding.decode(NetworkMessage.self, from: Data(payload))
    if host == older { message?.isolates = nil }
    if host == heedless { message?.heedsAbsent = nil }
    if let heedless, to == .peer(peers[heedless]) {
      message?.records.removeAll { $0.host != peers[host] }
    }
    return Array((try? JSONCoding.compact(message)) ?? Data())
  }

  func pass(_ event: Event, to host: Int) { on(host) { $0.handle(event, at: now, &$1) } }

  func learn(_ input: PresenceInput, on host: Int) { on(host) { $1.send(.presence(input)) } }

  private func number(below bound: Int) -> Int {
    random.add(1)
    return Int(random.value % UInt64(bound))
  }

  func deliver(_ count: Int = 10_000) {
    for _ in 0..<count {
      guard !inFlight.isEmpty else { return }
      let (host, message) = inFlight.remove(at: number(below: inFlight.count))
      pass(.gossipDelivered(message), to: host)
    }
  }

  func heal() {
    silent = nil
    for host in 0..<3 {
      pass(.stateWanted(NetworkController.channels[0], by: .everybody), to: host)
    }
    deliver()
  }

  /// Creates networks concurrently. `spaces` restricts the addresses that a host may choose.
  @discardableResult
  func create(_ names: [Int: String], in spaces: [Int: String] = [:]) throws -> [Int: IPv4Prefix] {
    var subnets: [Int: IPv4Prefix] = [:]
    for _ in 0..<2000 where subnets.count < names.count {
      now = now.advanced(by: .milliseconds(10))
      deliver(number(below: 3))
      let host: Int = number(below: 3)
      guard let name = names[host], subnets[host] == nil else { continue }
      let space = AddressRange(IPv4Prefix(spaces[host] ?? "") ?? range)
      subnets[host] = try on(host) { try $0.claim(name, in: [space], at: now, &$1) }
    }
    deliver()
    try #require(subnets.count == names.count)
    return subnets
  }

  /// Creates networks with a given subnet concurrently. Returns why each other host has failed.
  func create(_ names: [Int: String], at subnet: IPv4Prefix) -> [Int: String] {
    var (open, failures): ([Int: String], [Int: String]) = (names, [:])
    for host in 0..<3 { learn(.rangeOwners(owners), on: host) }
    for _ in 0..<2000 where !open.isEmpty {
      now = now.advanced(by: .milliseconds(10))
      deliver(number(below: 3))
      let host: Int = number(below: 3)
      guard let name = open[host] else { continue }
      do {
        failures[host] = try on(host) { try $0.propose(name, at: subnet, at: now, &$1) }
        guard failures[host] == nil else { continue }
        if founders.isEmpty, host != silent {
          #expect((0..<3).allSatisfy { $0 == silent || isolated[$0].contains(subnet) })
        }
        _ = try on(host) { try $0.claim(name, at: subnet, at: now, &$1) }
      } catch {
        failures[host] = "\(error)"
        on(host) { $0.abandon(name, &$1) }
      }
      open[host] = nil
    }
    for (host, name) in open { on(host) { $0.abandon(name, &$1) } }
    deliver()
    return failures
  }

  /// Separates a host from the others, and lets all of them notice.
  func cutOff(_ host: Int) {
    silent = host
    for other in 0..<3 where other != host {
      learn(.forgotten([peers[host]]), on: other)
      learn(.forgotten([peers[other]]), on: host)
    }
  }

  func pass(seconds: Int) {
    for _ in 0..<seconds {
      now = now.advanced(by: .seconds(1))
      for host in 0..<3 { pass(.second, to: host) }
      deliver()
    }
  }

  func setDockerSubnets(_ subnets: [IPv4Prefix?], on host: Int) {
    on(host) { $0.setDockerSubnets(subnets.compactMap(\.self), at: now, &$1) }
    deliver()
  }
}
