// SPDX-License-Identifier: Apache-2.0

import Claims
import Config
import ControlPlaneTestSupport
import Forwarding
import HostComponents
import Inet
import Mesh
import ServiceComponents
import Store
import Synchronization
import TestSupport

@testable import Components
@testable import ControlPlane
@testable import HostNetwork
@testable import Replication

/// All components of a host without a mesh session. The kernel and the allocator are mocks.
final class ClaimHost {
  private struct Engine: IdleEngine {}

  private final class Kernel: IdleHost {
    let assigned = Mutex<[IPv4Prefix]>([])

    func addresses(of index: InterfaceIndex?) -> [IPv4Prefix] { assigned.withLock { $0 } }

    func give(_ address: IPv4Prefix, to link: Link, isFallback: Bool) {
      assigned.withLock { $0.append(address) }
    }

    func take(_ address: IPv4Prefix, from link: Link) {
      assigned.withLock { $0.removeAll { $0 == address } }
    }
  }

  static let name = PeerName(bits: 1)

  let dispatcher: Dispatcher
  private let kernel = Kernel()
  private let clock = FakeClock()
  var allocates = true
  private(set) var disk: StoredState
  /// What was last installed in nftables.
  private(set) var rules = FirewallRules()

  var addresses: [IPv4Prefix] { kernel.addresses(of: nil) }

  init(disk: StoredState = StoredState(), addresses: [IPv4Prefix] = []) throws {
    self.disk = disk
    var options = ControlPlaneOptions.plain
    options.mesh = Configuration.Mesh(nickname: "h")
    options.mesh?.name = Self.name
    options.hasFirewall = true
    dispatcher = try Dispatcher(
      options, saved: ControlPlane.SavedState(disk, from: "disk"),
      Dependencies(engine: Engine(), host: kernel, clock: clock))
    try change { $1.send(.hostAddresses(.linkReady(try .hostEnd(of: 2, in: 0)))) }
    try change {
      $0.firewall?.assumeGateways([], &$1)
      $0.hostAddresses.restore(addresses, &$1)
      $1.emit(.hostMAC(MACAddress(bits: 0xFF)))
      $1.emit(.configured(options))
    }
  }

  func change(_ body: (Dispatcher, inout EventOutbox) throws -> Void) throws {
    try dispatcher.run { try body(dispatcher, &$0) }
    while true {
      if allocates { try allocateHostAddresses() }
      let effects: [Effect] = dispatcher.takeEffects()
      guard !effects.isEmpty else { return }
      for effect in effects { run(effect) }
    }
  }

  private func allocateHostAddresses() throws {
    let claims =
      dispatcher.cluster.balancer.hostAddressClaims
      + dispatcher.cluster.imports.hostAddressClaims
    for subnet in claims.compactMap(\.requiredSubnet)
    where dispatcher.hostAddresses.isAllocating(in: subnet) {
      let own = IPv4Prefix(IPv4Address(bits: subnet.address.bits + 1), clamping: subnet.length)
      try dispatcher.run { try dispatcher.hostAddresses.add([own], isPinned: false, &$0) }
      dispatcher.hostAddresses.finishAllocation(in: subnet, error: nil)
    }
  }

  func wait(_ seconds: Int) throws {
    for _ in 0..<seconds {
      clock.advance(by: .seconds(1))
      try change { $1.emit(.second) }
    }
  }

  /// Receives a record of another host; nil removes it.
  func hear(
    _ kind: ReplicatedRecord.Kind, _ name: String, _ value: (some Encodable)?, from writer: PeerName
  ) throws {
    clock.advance(by: .seconds(1))
    let record = ReplicatedRecord(
      kind: kind, name: name, version: 1_800_000_000_000 + Int(clock.now.seconds), writer: writer,
      body: value.map { ReplicatedRecord.body($0) } ?? "")
    let message = GossipMessage(
      ReplicatedRecord.payload([record]), on: RecordExchange.channel, by: .gossip,
      source: writer, neighbour: writer)
    try change { $1.emit(.gossipDelivered(message)) }
  }

  private func run(_ effect: Effect) {
    switch effect {
    case .save(let all, _): for case .record(let key, let json) in all { disk.records[key] = json }
    case .enforce(let wanted):
      rules = wanted
      dispatcher.pass(.enforced(FirewallSyncResult()))
    default: break
    }
  }
}
