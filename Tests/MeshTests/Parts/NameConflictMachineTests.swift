// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import Testing

@Suite struct NameConflictMachineTests {
  private var machine = NameConflictMachine()
  private var context = MeshContext(host: 1)
  private let session = SessionIdentifier(1)

  /// A second host claims the name of host 2.
  init() {
    let claim = HandshakeFeatures(
      name: MachineNetwork.name(2), nickname: "copy", uid: 77, connectionID: 1, shortID: nil,
      isTrusting: false, overlays: [], extensions: [])
    machine.hold(
      claim, on: session, from: MachineNetwork.address(9).address, context.view(known: [2]),
      &context)
  }

  @Test mutating func anUnansweredProbeAdmitsTheSessionWithItsMessages() throws {
    #expect(context.unicasts.map(\.peer) == [MachineNetwork.name(2)])
    _ = machine.keep(.gossip, [7], on: session)
    machine.resolve(session, context.view(known: [2]), &context)
    #expect(machine.outputs.isEmpty)
    context.now = try #require(machine.deadline)
    machine.resolve(session, context.view(known: [2]), &context)
    var payloads: [[UInt8]] = []
    for case .admit(session, let held) in machine.outputs {
      payloads += held.messages.map(\.payload)
    }
    #expect(payloads == [[7]] && machine.heldSessions.isEmpty && machine.deadline == nil)
  }

  @Test mutating func aHeldSessionThatSendsTooMuchIsEnded() {
    _ = machine.keep(
      .gossip, [UInt8](repeating: 0, count: PendingNameConflict.lengthMax), on: session)
    var refusals: [HandshakeRejection] = []
    for case .end(session, let ending) in machine.outputs { refusals.append(ending.refusal) }
    #expect(refusals == [.tooLong])
  }
}
