// SPDX-License-Identifier: Apache-2.0

import Config
import ControlPlaneTestSupport
import HostComponents
import StatusAPI
import Testing

@testable import Components
@testable import ControlPlane

@Suite struct OverlayMTUTests {
  private struct Engine: IdleEngine {}

  @Test(arguments: [(-10, 0), (0, 0), (1450, 1450)])
  func statusIsGivenWhateverIsLeft(mtu: Int, reported: UInt32) throws {
    var options = ControlPlaneOptions.plain
    options.config.overlay.mtu = mtu
    let dispatcher = try Dispatcher(options, Dependencies(engine: Engine()))
    _ = try dispatcher.underlay.find()
    #expect(dispatcher.statusReport(startedAt: FakeClock().now).overlayMTU == reported)
  }
}
