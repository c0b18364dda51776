// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import Testing

@Suite struct PathMachineTests {
  private var machine = PathMachine()
  private var context = MeshContext(host: 1) {
    ($0.identity, $0.traversalPorts) = (ListJudge(certified: [1, 2]).identity(1), 61_184..<62_208)
  }

  private mutating func settle(known: [UInt8]) {
    let view = context.view(known: known)
    machine.invalidate()
    for name in machine.reconcile(view, &context) { machine.advancePaths(to: name, view, &context) }
  }

  @Test mutating func aPeerWithoutASessionIsOfferedKeysAndForgottenWithItsRoute() throws {
    settle(known: [2])
    #expect(Array(machine.tables.keys) == [MachineNetwork.name(2)] && context.unicasts.isEmpty)
    context.now = try #require(machine.deadline)
    settle(known: [2])
    #expect(context.unicasts.map(\.channel) == [.paths])
    for _ in 0..<2 { settle(known: []) }
    #expect(machine.tables.isEmpty && machine.direct.peers.isEmpty && machine.deadline == nil)
  }

  @Test mutating func onlyTheStartAndTheEndOfTrafficAreReported() {
    for second: UInt64 in 1...10 {
      context.now = context.now.advanced(by: .seconds(1))
      settle(known: [2])
      let counts = PeerPacketCounts(sent: 100 * min(second, 3), received: 0)
      machine.recordTraffic([MachineNetwork.name(2): counts], context.view(known: [2]))
    }
    var reports: [Bool] = []
    for case .busy(let isBusy) in machine.outputs { reports.append(isBusy) }
    #expect(reports == [true, false])
  }
}
