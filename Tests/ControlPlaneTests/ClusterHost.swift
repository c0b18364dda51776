// SPDX-License-Identifier: Apache-2.0

import ControlPlaneTestSupport
import Forwarding
import HostNetwork
import Inet
import Logging
import Mesh
import Reports
import Routing
import Store
import TestSupport

@testable import ControlPlane

/// The parts of one host for what holds on all, with what they have told.
final class ClusterHost {
  private struct Engine: IdleEngine {}

  let name: PeerName
  let clock: PlayedClock = PlayedClock()
  var parts: ClusterParts
  var disk: StoredState
  var said: [[UInt8]] = []
  var filters: [[PortIndex: PortFilter]] = []
  var frontends: [[Frontend]] = []
  var entrances: [Entrance] = []
  var probes: [String] = []
  var refusalCount: Int = 0

  /// Starts with a disk, and takes containers over.
  init(
    _ number: UInt64, disk: StoredState = StoredState(), finding: [UInt16] = [],
    prefix: ClusterPrefix? = nil, log: any LogHandler = SwiftLogNoOpLogHandler()
  ) throws {
    name = PeerName(bits: number)
    self.disk = disk
    var options = ControlPlane.Options.plain
    options.mesh = ControlPlane.MeshOptions(nickname: "h")
    options.mesh?.name = name
    options.names = ControlPlane.NameOptions()
    options.ipv6Prefix = prefix
    parts = ClusterParts(
      options, saved: try ControlPlane.Saved(disk, from: "disk"),
      Surroundings(engine: Engine(), clock: clock, log: log))
    pass(.hostStation(MACAddress(bits: 0xFF)), .overlayAddresses([read("10.32.9.\(number)")]))
    for number in finding { arrive(number) }
    pass(.configured(options))
  }

  func pass(_ events: Event...) {
    var outbox = Outbox()
    for event in events { outbox.tell(event) }
    drain(&outbox)
  }

  private func drain(_ outbox: inout Outbox) {
    while let event = outbox.next() {
      switch event {
      case .say(_, let payload, _): said.append(payload)
      case .note(let all): for case .record(let key, let json) in all { disk.records[key] = json }
      case .filters(let all): filters.append(all)
      case .frontends(let all): frontends.append(all)
      case .entrances(let all): entrances = all
      case .check(let key, _): probes.append(key)
      case .refuse: refusalCount += 1
      default: parts.hear(event, at: clock.now, &outbox)
      }
    }
  }

  /// A container whose port and addresses end in a number.
  func arrive(_ number: UInt16, labels: [String: String]? = nil, pod: String? = nil) {
    let occupant = Isolation.Occupant(
      mac: MACAddress(bits: UInt64(number)), addresses: [read("10.32.0.\(number)/12")],
      isIsolated: nil)
    pass(.occupant(PortIndex(number), occupant))
    if let labels { pass(.introduced(PortIndex(number), Badge(labels: labels, pod: pod))) }
  }

  func write(_ kind: Document.Kind, _ name: String, _ body: String) throws {
    var outbox = Outbox()
    try parts.directory.write(kind, [name: body], &outbox)
    drain(&outbox)
  }

  func wait(_ seconds: Int = 1) {
    clock.advance(by: .seconds(seconds))
    pass(.second)
  }

  func hear(_ payload: [UInt8]) {
    let message = GossipMessage(
      payload, on: ClusterDirectory.channel, by: .gossip, source: .unknown, neighbour: .unknown)
    pass(.heard(message))
  }

  /// Both tell each other all that they know, and what follows from it.
  func meet(_ other: ClusterHost) {
    for (from, to) in [(self, other), (other, self), (self, other)] {
      from.wait()
      from.said = []
      from.pass(.peersFound([to.name]), .stateWanted(ClusterDirectory.channel, by: .neighbours))
      for payload in from.said { to.hear(payload) }
      to.wait()
    }
  }

  /// The last numbers of the replicas of the first frontend.
  var replicas: [UInt32]? { frontends.last?.first?.replicas.map { $0.address.address.bits & 0xFF } }

  /// The names of a port's rules of ingress.
  func rules(_ port: UInt16) -> [String] {
    filters.last?[PortIndex(port)]?.ingress.map(\.name) ?? []
  }
}
