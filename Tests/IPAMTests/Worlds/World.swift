// SPDX-License-Identifier: Apache-2.0

import Inet
import Presence
import TestSupport

@testable import IPAM

/// An invariant violation in the simulation.
struct Broken: Error, CustomStringConvertible {
  let description: String
}

/// A gossip message in flight.
struct Packet {
  let from: Int
  let to: Int
  let way: GossipDeliveryMode
  let source: PeerName
  let payload: [UInt8]
  let arrives: Duration
  /// The host to which the receiver relays this broadcast, by sending its own state.
  var onward: Int?
}

/// A simulated host: its persistent state and, while running, its allocator.
struct Host {
  let name: PeerName
  var allocator: AddressAllocator?
  var disk = SavedAllocatorState()
  /// Whether the host joined after the ring was created, and so starts as an observer.
  var isLate = false
  /// Whether the host is permanently down.
  var isLost = false
  var life: UInt64 = 0
  /// The hosts reported to the allocator as reachable.
  var found: Set<Int> = []
}

/// A client that requested an address.
struct Caller: Hashable {
  let host: Int
  let holder: Owner
}

/// A simulated mesh of address allocators that throws as soon as an address is allocated twice.
struct World {
  var settings: AddressAllocator.Settings
  var random: SeededGenerator
  var now = Duration.zero
  var hosts: [Host] = []
  /// Each host's network partition. Hosts in the same partition reach each other.
  var islands: [Int] = []
  var packets: [Packet] = []
  var callers: [UInt64: Caller] = [:]
  var failures: [UInt64: AddressError] = [:]
  /// The actual user of each address.
  var users: [UInt32: Caller] = [:]
  var nextRequest: UInt64 = 1
  /// Messages lost per 1000. `repetitionRate` counts duplicates likewise.
  var lossRate = 0
  var repetitionRate = 0
  var delayMax = 200
  /// The number of effects to execute before the acting host crashes.
  var crashesAfter: Int?
  /// Whether some broadcasts are relayed through a third host.
  var hasRelays = true
  var log: [String] = []
  var isLogging = false

  init(_ settings: AddressAllocator.Settings, hosts count: Int, seed: UInt64) {
    self.settings = settings
    random = SeededGenerator(seed: seed)
    for _ in 0..<count { addHost() }
  }

  mutating func record(_ text: @autoclosure () -> String) {
    if isLogging { log.append("\(now) \(text())") }
  }

  // MARK: Hosts

  static func name(_ host: Int) -> PeerName {
    PeerName(bits: 0x0200_0000_0000 + UInt64(host) + 10)
  }

  mutating func addHost() {
    hosts.append(Host(name: Self.name(hosts.count)))
    islands.append(0)
  }

  var running: [Int] { hosts.indices.filter { hosts[$0].allocator != nil } }

  func reaches(_ host: Int, _ other: Int) -> Bool {
    host != other && hosts[host].allocator != nil && hosts[other].allocator != nil
      && islands[host] == islands[other]
  }

  mutating func start(_ host: Int) throws {
    hosts[host].life += 1
    record("start \(host)")
    var settings = settings
    if hosts[host].isLate { settings.start = .observer }
    hosts[host].allocator = AddressAllocator(
      settings, name: hosts[host].name, uid: UInt64(host) << 32 | hosts[host].life,
      nickname: "host\(host)", saved: hosts[host].disk,
      random: SeededGenerator(seed: random.next()),
      now: now)
    try act(host) { _ in }
    // Release the addresses of containers that exited while the host was down.
    for held in hosts[host].allocator?.held ?? []
    where users[held.prefix.address.bits] != Caller(host: host, holder: held.holder) {
      let now = now
      try act(host) { $0.release(held.prefix.address, of: held.holder, at: now) }
    }
    try connect()
  }

  /// Kills the host's daemon. Its containers keep their addresses.
  mutating func crash(_ host: Int) throws {
    record("crash \(host)")
    hosts[host].allocator = nil
    hosts[host].found = []
    for (request, caller) in callers where caller.host == host { callers[request] = nil }
    try connect()
  }

  /// Permanently removes the host and its containers.
  mutating func lose(_ host: Int) throws {
    record("lose \(host)")
    hosts[host].isLost = true
    users = users.filter { $0.value.host != host }
    try crash(host)
  }

  /// Notifies allocators of reachability changes. Newly connected hosts exchange their full state.
  mutating func connect() throws {
    let now = now
    for host in running {
      let there = Set(hosts.indices.filter { reaches(host, $0) })
      let (lost, new) = (hosts[host].found.subtracting(there), there.subtracting(hosts[host].found))
      hosts[host].found = there
      let names = (lost.sorted().map { hosts[$0].name }, new.sorted().map { hosts[$0].name })
      if !lost.isEmpty { try act(host) { $0.apply(.forgotten(names.0), at: now) } }
      if !new.isEmpty { try act(host) { $0.apply(.found(names.1)) } }
      for other in new.sorted() { try emitState(of: host, to: other, .gossip, isSure: true) }
    }
  }

  // MARK: Effects

  /// Runs `body` on the host's allocator and executes the resulting effects.
  mutating func act(_ host: Int, _ body: (inout AddressAllocator) throws -> Void) throws {
    guard var allocator = hosts[host].allocator else { return }
    let before = isLogging ? allocator.summary : ""
    try body(&allocator)
    _ = allocator.presence.apply(.expected(allocator.expectedPeers, by: .addresses), at: now)
    let after = isLogging ? allocator.summary : ""
    let effects = allocator.takeEffects()
    hosts[host].allocator = allocator
    if before != after { record("  \(host): \(after)") }
    try execute(effects, of: host)
  }

  private mutating func execute(_ effects: [AllocatorEffect], of host: Int) throws {
    var isSaving = false
    for effect in effects {
      if case .save(let change) = effect {
        if !isSaving, try crashes(host) { return }
        isSaving = true
        hosts[host].disk.apply(change)
        continue
      }
      if try crashes(host) { return }
      isSaving = false
      switch effect {
      case .save: break
      case .sendToAll(let payload):
        for other in hosts.indices where reaches(host, other) {
          let relay = hasRelays ? running.randomElement(using: &random) ?? host : host
          if reaches(host, relay), relay != other, random.number(below: 8) == 0 {
            send(payload, .broadcast, from: host, to: relay, onward: other)
          } else {
            send(payload, .broadcast, from: host, to: other)
          }
        }
      case .sendGossip(let peer, let payload):
        guard let other = hosts.firstIndex(where: { $0.name == peer }), reaches(host, other) else {
          continue
        }
        send(payload, .unicast, from: host, to: other)
      case .answer(let request, let result): try answer(request, result)
      }
    }
  }

  private mutating func crashes(_ host: Int) throws -> Bool {
    guard let steps = crashesAfter else { return false }
    crashesAfter = steps > 0 ? steps - 1 : nil
    guard steps == 0 else { return false }
    try crash(host)
    return true
  }

  private mutating func answer(
    _ request: UInt64, _ result: Result<IPv4Prefix, AddressError>
  ) throws {
    guard let caller = callers.removeValue(forKey: request) else {
      throw Broken(description: "request \(request) is answered but not waited for")
    }
    record("answer \(caller) \(result)")
    switch result {
    case .success(let prefix):
      if let user = users[prefix.address.bits], user != caller {
        throw Broken(description: "\(prefix) is given to \(caller), but \(user) has it")
      }
      users[prefix.address.bits] = caller
    case .failure(let error): failures[request] = error
    }
  }

  // MARK: Messages

  mutating func send(
    _ payload: [UInt8], _ way: GossipDeliveryMode, from host: Int, to other: Int,
    source: PeerName? = nil,
    onward: Int? = nil, isSure: Bool = false
  ) {
    if !isSure, random.number(below: 1000) < lossRate { return }
    let count = random.number(below: 1000) < repetitionRate ? 2 : 1
    for _ in 0..<count {
      let delay = Duration.milliseconds(1 + random.number(below: delayMax))
      packets.append(
        Packet(
          from: host, to: other, way: way, source: source ?? hosts[host].name, payload: payload,
          arrives: now + delay, onward: onward))
    }
  }

  /// Executes the host's pending effects, then sends its full state to `other`.
  mutating func emitState(
    of host: Int, to other: Int, _ way: GossipDeliveryMode, source: PeerName? = nil,
    isSure: Bool = false
  ) throws {
    guard hosts[host].allocator != nil else { return }
    var state: [UInt8] = []
    let now = now
    try act(host) { state = $0.state(at: now, wallClock: 1_700_000_000) }
    guard hosts[host].allocator != nil, reaches(host, other) else { return }
    send(state, way, from: host, to: other, source: source, isSure: isSure)
  }

  mutating func deliver(_ index: Int) throws {
    let packet = packets.remove(at: index)
    guard reaches(packet.from, packet.to) || hosts[packet.to].allocator != nil else { return }
    let now = now
    record("\(packet.from) -> \(packet.to) \(packet.way) \(packet.payload.first ?? 0)")
    try act(packet.to) { try $0.handle(packet.payload, packet.way, from: packet.source, at: now) }
    if let onward = packet.onward, reaches(packet.to, onward) {
      try emitState(of: packet.to, to: onward, .broadcast, source: packet.source)
    }
  }

  // MARK: Requests

  @discardableResult
  mutating func allocate(_ host: Int, _ holder: Owner, subnet: IPv4Prefix? = nil) throws -> UInt64 {
    let (request, now) = (nextRequest, now)
    nextRequest += 1
    callers[request] = Caller(host: host, holder: holder)
    record("allocate \(host) \(holder)")
    try act(host) { $0.allocate(subnet, for: holder, request: request, at: now) }
    return request
  }

  @discardableResult
  mutating func claim(_ host: Int, _ holder: Owner, _ address: IPv4Prefix) throws -> UInt64 {
    let (request, now) = (nextRequest, now)
    nextRequest += 1
    callers[request] = Caller(host: host, holder: holder)
    record("claim \(host) \(holder) \(address)")
    try act(host) { $0.claim(address, for: holder, request: request, at: now) }
    return request
  }

  mutating func release(_ address: UInt32) throws {
    guard let user = users.removeValue(forKey: address) else { return }
    let now = now
    record("release \(user) \(IPv4Address(bits: address))")
    try act(user.host) { $0.release(IPv4Address(bits: address), of: user.holder, at: now) }
  }

  // MARK: Time

  /// Advances time, delivering messages, firing timers and gossiping every 30 s.
  mutating func run(for time: Duration) throws {
    let end = now + time
    while true {
      let nextGossip = Duration.seconds((now.components.seconds / 30 + 1) * 30)
      let deadlines = running.compactMap { hosts[$0].allocator?.deadline }
      let next = ([end, nextGossip] + deadlines + packets.map(\.arrives)).min() ?? end
      now = max(now, next)
      let now = now
      while let index = packets.firstIndex(where: { $0.arrives <= now }) { try deliver(index) }
      for host in running {
        guard let deadline = hosts[host].allocator?.deadline, deadline <= now else { continue }
        try act(host) { $0.tick(at: now) }
      }
      if now == nextGossip {
        for host in running {
          for other in running where reaches(host, other) {
            try emitState(of: host, to: other, .gossip)
          }
        }
      }
      if now >= end { return }
    }
  }
}

extension IPv4Prefix {
  /// Parses a prefix literal and traps if it is invalid.
  static func of(_ text: String) -> IPv4Prefix {
    guard let prefix = IPv4Prefix(text) else { preconditionFailure("'\(text)' is no prefix") }
    return prefix
  }
}

extension AddressAllocator {
  /// A one-line summary of ring ownership for failure logs.
  var summary: String {
    let entries = ring.entries.map {
      "\($0.token & 0xFFFF)=\($0.peer.bits & 0xFF)v\($0.version)"
    }
    let doubts =
      takeovers.map { "took \($0.key.bits & 0xFF) \($0.value.ranges) \($0.value.awaits.count)" }
      + ownershipConflicts.map { "disputes \($0.key.bits & 0xFF) \($0.value.ranges)" }
    return (entries + doubts).joined(separator: " ")
  }
}
