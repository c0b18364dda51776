// SPDX-License-Identifier: Apache-2.0

import Config
import ControlPlaneTestSupport
import Inet
import Mesh
import Policy
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import Replication

/// An egress policy is added for a container whose ingress has failed closed after the loss of the
/// store.
@Suite struct HeldContainerTests {
  private let world = HostWorld(seed: testSeed())
  private let machine: HostWorld.Machine
  /// The disk that was lost.
  private let original: SimulatedDisk

  init() throws {
    machine = world.add { options in
      options.mesh = Configuration.Mesh(nickname: options.hostName)
      options.mesh?.name = PeerName(bits: 1)
      options.names = DNSOptions()
    }
    world.start(machine)
    for (number, app) in ["a", "b"].enumerated() {
      world.containers.append(SimulatedContainer(number: number))
      world.containers[number].labels = ["app": app]
      world.attach(number, to: machine)
    }
    let policy = SimulatedPolicy(direction: .ingress, subject: "a", peer: "b")
    try machine.daemon?.dispatcher.write(
      .policy, ["default/in": ReplicatedRecord.body(try policy.written(name: "in", change: 0))])
    world.settle(machine)
    world.pass(.seconds(2))
    original = machine.disk
    restart(with: SimulatedDisk())
  }

  private func restart(with disk: SimulatedDisk) {
    world.kill(machine, isDark: false)
    world.pass(.milliseconds(5))
    machine.disk = disk
    world.start(machine)
    world.pass(.seconds(2))
  }

  /// Restricts the container's egress to a label; nil removes the policy.
  private func restrictEgress(to peer: String?) throws {
    let policy = try peer.map {
      try SimulatedPolicy(direction: .egress, subject: "a", peer: $0).written(
        name: "out", change: 0)
    }
    try machine.daemon?.dispatcher.write(
      .policy, ["default/out": policy.map(ReplicatedRecord.body) ?? ""])
    world.settle(machine)
    world.pass(.seconds(2))
  }

  /// Whether the container reaches the one labelled `b`.
  private func getsOut() -> Bool {
    world.send(from: 0, to: 1, isAnswerWanted: true)
    world.pass(.milliseconds(10))
    #expect(world.problem == nil)
    return world.ledger.close().contains { $0.from == 0 && $0.arrivalCount == 1 }
  }

  @Test func itStaysClosedThereWhenTheStoreIsLostAgain() throws {
    #expect(getsOut())
    try restrictEgress(to: "c")
    restart(with: SimulatedDisk())
    #expect(!getsOut())
  }

  @Test func itDoesNotGoBackToAPolicyWhoseChangeWasNotStored() throws {
    try restrictEgress(to: "b")
    #expect(getsOut())
    machine.disk.condition = .full
    try restrictEgress(to: "c")
    restart(with: machine.disk)
    #expect(!getsOut())
  }

  @Test func theStoreThatItHadFitsAgainOnceThatPolicyIsRemoved() throws {
    try restrictEgress(to: "c")
    try restrictEgress(to: nil)
    restart(with: original)
    #expect(getsOut())
    #expect(machine.daemon?.dispatcher.clusterProblems.isEmpty == true)
  }
}
