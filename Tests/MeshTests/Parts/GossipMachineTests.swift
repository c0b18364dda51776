// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import Testing

/// Host 1 with the neighbours 2 and 3, whose sessions have those numbers.
@Suite struct GossipMachineTests {
  private static let channel = GossipChannel("test")
  private var context = MeshContext(host: 1) { $0.channels = [channel] }
  private var machine: GossipMachine

  init() {
    machine = GossipMachine(context.options, shortID: ShortID(truncating: 1))
    for host: UInt8 in [2, 3] {
      machine.add(
        .init(
          session: SessionIdentifier(UInt64(host)), uid: UInt64(host), readsIPv6: true,
          comparedChannels: []),
        as: PeerDescription(host: host), address: MachineNetwork.address(host), isOutbound: true,
        isBack: false, &context)
    }
    (context.messages, context.ownerEffects) = ([], [])
  }

  @Test mutating func aUnicastIsRelayedOnlyWhileItsDestinationIsReachable() throws {
    let (source, destination) = (MachineNetwork.name(2), MachineNetwork.name(3))
    let bytes = GossipEnvelope(
      channel: "test", source: source, destination: destination, payload: [7]
    ).gob
    try machine.receiveGossip(.gossipUnicast, bytes, from: source, &context)
    machine.remove(destination, wasEstablished: false, isReplaced: false, &context)
    try machine.receiveGossip(.gossipUnicast, bytes, from: source, &context)
    #expect(
      context.messages.map(\.session.number) == [3] && context.messages.first?.payload == bytes)
    #expect(context.ownerEffects == [.peersForgotten([destination])])
  }

  @Test mutating func aCongestedNeighbourGetsTheWholeStateLater() {
    let slow = MachineNetwork.name(2)
    machine.congestionChanged(slow, true, &context)
    machine.publish([7], on: Self.channel, to: .everybody, &context)
    #expect(context.messages.map(\.session.number) == [3])
    machine.congestionChanged(slow, false, &context)
    #expect(
      context.ownerEffects == [.stateWanted(Self.channel, by: GossipRecipients(.these([slow])))])
  }
}
