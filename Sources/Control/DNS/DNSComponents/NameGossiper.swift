// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import DNS
internal import Inet
internal import Logging
internal import Mesh
internal import Presence

/// Exchanges the DNS records with the neighbours, and decides when the initial sync has ended.
struct NameGossiper {
  private let dependencies: Dependencies
  private var digests = DNSGossipDigests()
  private var clockSkew = ClockSkewTracker()
  var syncTimer: InitialSyncTimer

  init(hasNeighbours: Bool, _ dependencies: Dependencies) {
    self.dependencies = dependencies
    syncTimer = InitialSyncTimer(at: dependencies.clock().time, hasNeighbours: hasNeighbours)
  }

  private var wallClock: Int64 { Int64(dependencies.wallClock()) }

  var problems: [Problem] { clockSkew.problems }

  mutating func handle(
    _ event: Event, at now: MeshInstant, _ registry: inout NameRegistry, _ outbox: inout EventOutbox
  ) {
    switch event {
    case .gossipDelivered(let message):
      guard let channel = NameGossipChannel(message.channel) else { return }
      handle(message, on: channel, at: now, &registry, &outbox)
    case .stateWanted(let wanted, let audience):
      guard let channel = NameGossipChannel(wanted) else { return }
      for payload in digests.state(of: channel, in: registry, for: audience, wallClock: wallClock) {
        outbox.send(.peers(.sendGossip(wanted, payload, to: audience)))
      }
    case .digestWanted(let wanted):
      guard let channel = NameGossipChannel(wanted) else { return }
      let digest: GossipDigest = digests.digest(of: channel, in: registry, wallClock: wallClock)
      outbox.send(.peers(.digest(wanted, digest)))
    case .presence(let change):
      digests.forget(change.forgotten)
      for peer in change.forgotten { clockSkew.forget(peer) }
    case .minute:
      registry.sweep(wallClock: wallClock)
      clockSkew.age()
    case .due: registry.isComplete = registry.isComplete || syncTimer.isOver(at: now.time)
    default: break
    }
  }

  private mutating func handle(
    _ message: GossipMessage, on channel: NameGossipChannel, at now: MeshInstant,
    _ registry: inout NameRegistry, _ outbox: inout EventOutbox
  ) {
    do throws(NameRegistryError) {
      let onward = try registry.handle(
        message.payload, on: channel, by: message.way == .broadcast ? .broadcast : .gossip,
        wallClock: wallClock)
      for payload in onward where message.way != .unicast {
        outbox.send(.peers(.sendGossip(message.channel, payload, to: message.onward)))
      }
    } catch {
      guard case .clock = error else {
        return outbox.send(.peers(.refuse(message, problem: error.description)))
      }
      // Keep the connection: forwarding matters more than DNS.
      if clockSkew.record(error, of: message.neighbour) {
        dependencies.logger.warning("DNS records rejected", metadata: ["problem": "\(error)"])
      }
      return
    }
    if channel == .names { clockSkew.forget(message.neighbour) }
    if channel == .names { syncTimer.handle(at: now.time) }
  }
}

extension NameGossipChannel {
  fileprivate init?(_ channel: GossipChannel) { self.init(rawValue: channel.name) }
}
