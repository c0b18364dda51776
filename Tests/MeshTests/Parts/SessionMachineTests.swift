// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import Testing

@Suite struct SessionMachineTests {
  private var machines = [SessionMachine(), SessionMachine()]
  private var contexts = [MeshContext(host: 1), MeshContext(host: 2)]
  private let session = SessionIdentifier(1)

  /// Runs the handshake, and admits the session at both ends.
  init() throws {
    let addresses = [MachineNetwork.address(1), MachineNetwork.address(2)]
    for end in 0...1 {
      machines[end].begin(
        session, remote: addresses[1 - end], local: addresses[end],
        dialed: end == 0 ? addresses[1] : nil, greeting: .init(shortID: nil), &contexts[end])
    }
    for end in [0, 1, 0, 1] {
      for case .send(_, let bytes) in contexts[1 - end].effects.takeAll() {
        for case .features(let map) in machines[end].receive(bytes, on: session, &contexts[end]) {
          machines[end].admit(
            try HandshakeFeatures(map), on: session, replacing: nil, &contexts[end])
        }
      }
    }
  }

  @Test mutating func aNeighbourIsReportedBeforeItsOverlaysStart() {
    let isAdded = if case .added(session, _)? = machines[0].outputs.first { true } else { false }
    #expect(isAdded && contexts[0].probes.isEmpty)
    machines[0].start(session, &contexts[0])
    #expect(contexts[0].probes.map(\.peer) == [MachineNetwork.name(2)])
  }

  @Test mutating func aSilentSessionEndsOnceAndLeavesNothingBehind() {
    machines[1].start(session, &contexts[1])
    contexts[1].now = contexts[1].now.advanced(by: MeshTiming.silence)
    for _ in 0..<2 { machines[1].advance(&contexts[1]) }
    let machine = machines[1]
    let silences = machine.outputs.count {
      if case .ended(_, _, let ending) = $0 { ending.isSilence } else { false }
    }
    #expect(silences == 1 && machine.deadline == nil)
    #expect(
      machine.connections.isEmpty && machine.sessionOfPeer.isEmpty && machine.inboundHosts.isEmpty)
  }
}
