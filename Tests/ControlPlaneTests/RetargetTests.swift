// SPDX-License-Identifier: Apache-2.0

import Config
import ControlPlaneTestSupport
import Mesh
import Testing

@testable import Components
@testable import ControlPlane
@testable import MeshComponents

/// Tests which peers are dialled after a reload and after the host gains an address.
@Suite struct RetargetTests {
  private struct Engine: IdleEngine {}

  private func options(_ targets: [String]) -> ControlPlaneOptions {
    var mesh = Configuration.Mesh(nickname: "h")
    mesh.setPeers(targets)
    var options = ControlPlaneOptions.plain
    options.mesh = mesh
    return options
  }

  @Test func peersAreDialledAtOnceWhenTheHostGetsAnAddress() throws {
    let transport = RecordingTransport()
    let dispatcher = try Dispatcher(.plain, Dependencies(engine: Engine()))
    try dispatcher.startMesh(with: transport, targets: ["192.0.2.1"])
    let first = try #require(transport.dials.first)
    dispatcher.send(.peers(.mesh(.closed(first.link, reason: "no route"))))
    dispatcher.send(.peers(.reachable))
    #expect(transport.dials.count == 2)
    dispatcher.send(.peers(.reachable))
    #expect(transport.dials.count == 2, "it is being dialled")
  }

  @Test func peersThatWereNamedSinceStayUnlessTheFileNamesOthers() throws {
    let dispatcher = try Dispatcher(.plain, Dependencies(engine: Engine()))
    try dispatcher.startMesh(with: RecordingTransport(), targets: ["192.0.2.1"])
    dispatcher.run {
      dispatcher.peers?.connect(
        ["192.0.2.9"], isReplacing: false, at: dispatcher.dependencies.clock(), &$0)
    }
    dispatcher.reload(options(["192.0.2.1"]))
    #expect(dispatcher.meshReport()?.targets.sorted() == ["192.0.2.1", "192.0.2.9"])
    dispatcher.run {
      dispatcher.peers?.forget(["192.0.2.1"], at: dispatcher.dependencies.clock(), &$0)
    }
    dispatcher.reload(options(["192.0.2.1"]))
    #expect(dispatcher.meshReport()?.targets == ["192.0.2.9"])
    dispatcher.reload(options(["192.0.2.2"]))
    #expect(dispatcher.meshReport()?.targets == ["192.0.2.2"])
  }
}
