// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import TestSupport

extension MeshContext {
  /// The context of a host that is numbered as in `MachineNetwork`.
  init(host: UInt8, _ configure: (inout MeshStateMachine.Options) -> Void = { _ in }) {
    var options = MeshStateMachine.Options(
      name: MachineNetwork.name(host), uid: UInt64(host), nickname: "host\(host)")
    configure(&options)
    self.init(options: options, random: SeededGenerator(seed: testSeed() &+ UInt64(host)))
  }

  /// A view without sessions, in which gossip has made the `known` hosts known.
  func view(known: [UInt8] = []) -> MeshView {
    var topology = GossipMachine(options, shortID: ShortID(truncating: 1)).topology
    for host in known {
      topology.addConnection(
        to: PeerDescription(host: host), address: MachineNetwork.address(host).description,
        isOutbound: true)
    }
    let peers = known.map {
      MeshForwardingState.Peer(
        name: MachineNetwork.name($0), shortID: nil, nextHop: MachineNetwork.name(99),
        broadcast: [], uid: UInt64($0))
    }
    return MeshView(
      options: options, now: now, sessions: SessionMachine(), topology: topology,
      routes: MeshRouteCache(topology),
      forwarding: MeshForwardingState(shortID: nil, neighbours: [], peers: peers, broadcast: []),
      hasDiscoveryBacklog: false)
  }
}

extension PeerDescription {
  init(host: UInt8) {
    self.init(
      name: MachineNetwork.name(host), nickname: "host\(host)", uid: UInt64(host), version: 0,
      shortID: nil, connections: [])
  }
}

extension GossipMessage {
  init(unicast payload: [UInt8], on channel: GossipChannel, from host: UInt8) {
    self.init(
      payload, on: channel, by: .unicast, source: MachineNetwork.name(host),
      neighbour: MachineNetwork.name(99))
  }
}
