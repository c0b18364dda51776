// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import Testing

@Suite struct DialMachineTests {
  private var machine = DialMachine(port: 6783)
  private var context = MeshContext(host: 1)
  private let address = MachineNetwork.address(2)

  private mutating func plan(answering: [UnderlaySocketAddress] = []) -> [MeshEffect] {
    context.effects = []
    machine.dialDueCandidates(answering: answering, context.view(), &context)
    return context.effects
  }

  @Test mutating func aFailedTargetIsDialledAgainAtTheDeadline() throws {
    let now = context.now
    machine.replan { $0.connect([MachineNetwork.target(2)], isReplacing: false, now: now) }
    let first = plan()
    machine.dialFailed(SessionIdentifier(1), reason: "refused", context.view(), &context)
    let early = plan()
    context.now = try #require(machine.deadline)
    let second = plan()
    #expect(first == [.dial(SessionIdentifier(1), address)] && early.isEmpty)
    #expect(second == [.dial(SessionIdentifier(2), address)])
  }

  @Test mutating func aDiscoveredAddressIsDialledButMayNotIntroduceAStranger() {
    let effects = plan(answering: [address])
    #expect(effects == [.dial(SessionIdentifier(1), address)])
    #expect(!machine.expects(MachineNetwork.name(2), at: address, now: context.now))
    machine.setFormerPeers([MachineNetwork.name(2): address])
    #expect(machine.expects(MachineNetwork.name(2), at: address, now: context.now))
  }
}
