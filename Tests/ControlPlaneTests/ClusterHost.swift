// SPDX-License-Identifier: Apache-2.0

import Config
import ControlPlaneTestSupport
import DNSComponents
import Forwarding
import HostNetwork
import Inet
import Logging
import Mesh
import PolicyComponents
import Presence
import Routing
import ServiceComponents
import Store
import TestSupport

@testable import Components
@testable import ControlPlane
@testable import Replication

/// One host's cluster components, with their recorded output.
final class ClusterHost {
  private struct Engine: IdleEngine {}

  let name: PeerName
  let clock = FakeClock()
  let parts: ClusterComponents
  var disk: StoredState
  var said: [[UInt8]] = []
  var filters: [[PortIndex: PortFilter]] = []
  var frontends: [[Frontend]] = []
  var hostFrontends: [ServiceFrontend] = []
  var probes: [String] = []
  private var presence = PresenceTable()
  var refusalCount: Int = 0
  var paths: [PeerName: PeerPath] = [:] {
    didSet {
      let silent = Set(paths.filter { $1 == .silent }.keys)
      send(
        .presence(.paths(reached: Set(paths.keys).subtracting(silent), silent: silent)),
        .replicator(.peerPaths(paths)))
    }
  }

  /// Starts from stored state and adopts the containers in `finding`.
  init(
    _ number: UInt64, disk: StoredState = StoredState(), finding: [UInt16] = [],
    prefix: ContainerIPv6Prefix? = nil, log: any LogHandler = SwiftLogNoOpLogHandler()
  ) throws {
    name = PeerName(bits: number)
    self.disk = disk
    var options = ControlPlaneOptions.plain
    options.mesh = Configuration.Mesh(nickname: "h")
    options.mesh?.name = name
    options.names = DNSOptions()
    options.config.ipam.ipv6 = prefix.map { .prefix($0) }
    let saved = try ControlPlane.SavedState(disk, from: "disk")
    parts = ClusterComponents(
      options, saved: saved,
      Dependencies(engine: Engine(), clock: clock, log: log))
    pass(.hostMAC(MACAddress(bits: 0xFF)), .overlayAddresses([read("10.32.9.\(number)/12")]))
    for number in finding { arrive(number) }
    pass(.configured(options))
  }

  func pass(_ events: Event...) { run { for event in events { $0.emit(event) } } }

  func learn(_ inputs: PresenceInput...) { for input in inputs { send(.presence(input)) } }

  func send(_ messages: Message...) { run { for message in messages { $0.send(message) } } }

  func finishFirstCheck(hasPassed: Bool) {
    run { parts.checks.checkFinished(probes[0], hasPassed: hasPassed, &$0) }
  }

  private func run(_ body: (inout EventOutbox) throws -> Void) rethrows {
    var outbox = EventOutbox()
    try body(&outbox)
    while let message = outbox.next() {
      switch message {
      case .peers(.sendGossip(_, let payload, _)): said.append(payload)
      case .peers(.refuse): refusalCount += 1
      case .effect(.save(let all, isAwaited: false)):
        for case .record(let key, let json) in all { disk.records[key] = json }
      case .effect(.check(let key, _)): probes.append(key)
      case .tables(.frontends(let all)): frontends.append(all)
      case .firewall(.hostFrontends(let all)): hostFrontends = all
      case .event(.filters(let all)): filters.append(all)
      case .event(let event):
        for part in parts.deliveryOrder { part.handle(event, at: clock.now, &outbox) }
      case .presence(let input):
        guard let change = presence.apply(input, at: clock.now.time) else { break }
        for part in parts.deliveryOrder { part.handle(.presence(change), at: clock.now, &outbox) }
      case .claimsChanged:
        parts.resolveClaims(of: parts.deliveryOrder.compactMap { $0 as? any ClaimSource }, &outbox)
      case .failClosed(let request): parts.failClosed.handle(request, &outbox)
      case .replicator(let request): parts.replicator.handle(request, at: clock.now, &outbox)
      case .clusterViewChanged: parts.applyView(at: clock.now, &outbox)
      case .localAddresses(let addresses): parts.balancer.setLocalAddresses(addresses, &outbox)
      default: break
      }
    }
  }

  /// Attaches a container whose port index, MAC address and IPv4 address derive from `number`.
  func arrive(_ number: UInt16, labels: [String: String]? = nil, pod: String? = nil) {
    let attachedContainer = AttachedContainer(
      mac: MACAddress(bits: UInt64(number)), addresses: [read("10.32.0.\(number)/12")],
      isIsolated: nil)
    pass(.attachedContainer(PortIndex(number), attachedContainer))
    if let labels {
      pass(.identitySet(PortIndex(number), ContainerIdentity(labels: labels, pod: pod)))
    }
  }

  func write(_ kind: ReplicatedRecord.Kind, _ name: String, _ body: String) throws {
    try run { try parts.replicator.write(kind, [name: body], &$0) }
  }

  func wait(_ seconds: Int = 1) {
    clock.advance(by: .seconds(seconds))
    pass(.second)
  }

  func handle(_ payload: [UInt8]) {
    let message = GossipMessage(
      payload, on: RecordExchange.channel, by: .gossip, source: .unknown,
      neighbour: .unknown)
    pass(.gossipDelivered(message))
  }

  /// Exchanges full gossip state with `other`.
  func meet(_ other: ClusterHost) {
    for (from, to) in [(self, other), (other, self), (self, other)] {
      from.wait()
      from.said = []
      from.paths[to.name] = .routed
      from.learn(.found([to.name]))
      from.pass(.stateWanted(RecordExchange.channel, by: .neighbours))
      for payload in from.said { to.handle(payload) }
      to.wait()
    }
  }

  /// The last octet of each replica address of the first frontend.
  var replicas: [UInt32]? { frontends.last?.first?.replicas.map { $0.address.address.bits & 0xFF } }

  /// Like `replicas`, but only those that get new connections.
  var serving: [UInt32]? {
    frontends.last?.first?.replicas.filter { $0.weight > 0 }.map { $0.address.address.bits & 0xFF }
  }

  /// Returns the names of a port's ingress rules.
  func rules(_ port: UInt16) -> [String] {
    filters.last?[PortIndex(port)]?.ingress.map(\.name) ?? []
  }
}
