// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import Inet
internal import Mesh

/// Turns the data plane's counters into inputs of the state machine, and its round trips into
/// distances. Each method is for one call per second.
struct TrafficSampler {
  /// When sleeve traffic was last counted.
  private var countedAt = MeshInstant(nanoseconds: 0)
  /// As last sent to the replicator.
  private var distances: [PeerName: PeerDistance] = [:]

  func peerTraffic(
    _ machine: MeshStateMachine, _ keys: LinkKeyInstaller, _ outbox: inout EventOutbox
  ) -> MeshInput? {
    let uncounted: [PeerName] = machine.forwarding.uncountedPeers
    if !uncounted.isEmpty { outbox.send(.tables(.trafficWanted(uncounted))) }
    let counted: Set<PeerName> = machine.peersWithPathTables
    return counted.isEmpty ? nil : .traffic(keys.packetCounts(of: counted))
  }

  func underlayTraffic(_ machine: MeshStateMachine, _ engine: any ForwardingEngine) -> MeshInput? {
    guard machine.forwarding.neighbours.contains(where: \.isSurveyedUnencrypted) else { return nil }
    var counts = PeerPacketCounts(sent: 0, received: 0)
    for port in [PortIndex.underlay, .sockets].compactMap(engine.status) {
      counts.sent &+= port.counters[PortCounter.sentFrames.rawValue]
      counts.received &+= port.counters[PortCounter.receivedFrames.rawValue]
    }
    return .underlayTraffic(counts)
  }

  mutating func sleeveTraffic(
    _ machine: MeshStateMachine, _ keys: inout LinkKeyInstaller, at now: MeshInstant
  ) -> MeshInput? {
    defer { countedAt = now }
    let busy: [PeerName] = keys.takeBusyNeighbours(among: machine.forwarding.neighbours)
    return busy.isEmpty ? nil : .sleeveTraffic(from: busy, since: countedAt)
  }

  mutating func reportDistances(_ machine: MeshStateMachine, _ outbox: inout EventOutbox) {
    var new = [PeerName: PeerDistance](minimumCapacity: distances.count)
    for (name, time) in machine.roundTrips {
      new[name] = PeerDistance(roundTrip: time, former: distances[name])
    }
    if new != distances { outbox.send(.replicator(.peerDistances(new))) }
    distances = new
  }
}
