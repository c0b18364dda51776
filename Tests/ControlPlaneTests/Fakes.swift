// SPDX-License-Identifier: Apache-2.0

import Config
import ControlPlaneTestSupport
import Forwarding
import HostNetwork
import Inet
import Logging
import Mesh
import Routing
import Synchronization
import TestSupport

@testable import Components
@testable import ControlPlane

/// A manually advanced clock.
final class FakeClock: Sendable {
  private let nanoseconds = Mutex<UInt64>(1_000_000_000)

  var now: MeshInstant { MeshInstant(nanoseconds: nanoseconds.withLock { $0 }) }

  func advance(by duration: Duration) {
    let passed = UInt64(duration / .nanoseconds(1))
    nanoseconds.withLock { $0 += passed }
  }
}

extension ControlPlaneOptions {
  /// Options for a host with no underlay and no mesh.
  static var plain: ControlPlaneOptions {
    ControlPlaneOptions(Configuration(), hostName: "h")
  }
}

func smallModel() throws -> ForwardingModel {
  try ForwardingModel(
    memory: try SnapshotMemory(pageCount: 512, entryCountMax: 4096), seed: 1,
    options: ForwardingModel.Options())
}

extension Dependencies {
  init(
    engine: any ForwardingEngine, host: any HostNetworking = EmptyHost(),
    clock: FakeClock = FakeClock(),
    log: any LogHandler = SwiftLogNoOpLogHandler()
  ) {
    self.init(
      host: host, engine: engine, logger: Logger(label: "test") { _ in log },
      clock: { clock.now }, wallClock: { 1_700_000_000 })
  }
}

extension Dispatcher {
  convenience init(
    _ options: ControlPlaneOptions, saved: ControlPlane.SavedState = ControlPlane.SavedState(),
    _ dependencies: Dependencies
  ) throws {
    self.init(
      options, model: try smallModel(), saved: saved, random: SeededGenerator(seed: testSeed()),
      dependencies)
  }
}
