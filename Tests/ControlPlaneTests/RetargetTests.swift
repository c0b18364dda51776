// SPDX-License-Identifier: Apache-2.0

import ControlPlaneTestSupport
import Mesh
import Testing

@testable import ControlPlane

/// Whom the mesh dials after the file was read again, and after the host got an address.
@Suite struct RetargetTests {
  private struct Engine: IdleEngine {}

  private func options(_ targets: [String]) -> ControlPlane.Options {
    var mesh = ControlPlane.MeshOptions(nickname: "h")
    mesh.targets = targets
    var options = ControlPlane.Options.plain
    options.mesh = mesh
    return options
  }

  @Test func peersAreDialledAtOnceWhenTheHostGetsAnAddress() throws {
    let transport = RecordingTransport()
    var dispatcher = try Dispatcher(.plain, Surroundings(engine: Engine()))
    try dispatcher.startMesh(with: transport, targets: ["192.0.2.1"])
    let first = try #require(transport.dials.first)
    dispatcher.pass(.mesh(.closed(first.link, reason: "no route")))
    dispatcher.pass(.reachable)
    #expect(transport.dials.count == 2)
    dispatcher.pass(.reachable)
    #expect(transport.dials.count == 2, "it is being dialled")
  }

  @Test func peersThatWereNamedSinceStayUnlessTheFileNamesOthers() throws {
    var dispatcher = try Dispatcher(.plain, Surroundings(engine: Engine()))
    try dispatcher.startMesh(with: RecordingTransport(), targets: ["192.0.2.1"])
    try dispatcher.connect(["192.0.2.9"], isReplacing: false)
    dispatcher.reload(options(["192.0.2.1"]))
    #expect(dispatcher.meshReport()?.targets.sorted() == ["192.0.2.1", "192.0.2.9"])
    try dispatcher.forget(["192.0.2.1"])
    dispatcher.reload(options(["192.0.2.1"]))
    #expect(dispatcher.meshReport()?.targets == ["192.0.2.9"])
    dispatcher.reload(options(["192.0.2.2"]))
    #expect(dispatcher.meshReport()?.targets == ["192.0.2.2"])
  }
}
