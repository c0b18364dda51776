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

@testable import ControlEvents
@testable import ControlPlane
@testable import ControlTypes

/// A clock that goes as tests like.
final class FakeClock: Sendable {
  private let nanoseconds = Mutex<UInt64>(1_000_000_000)

  var now: MeshInstant { MeshInstant(nanoseconds: nanoseconds.withLock { $0 }) }

  /// It is that much later.
  func advance(by duration: Duration) {
    let passed = UInt64(duration / .nanoseconds(1))
    nanoseconds.withLock { $0 += passed }
  }
}

extension ControlPlaneOptions {
  /// A host with neither underlay nor mesh.
  static var plain: ControlPlaneOptions {
    ControlPlaneOptions(Configuration(), hostName: "h")
  }
}

/// The forwarding tables of a small host.
func smallModel() throws -> ForwardingModel {
  try ForwardingModel(
    memory: try SnapshotMemory(pageCount: 512, entryCountMax: 4096), seed: 1,
    options: ForwardingModel.Options())
}

extension Dependencies {
  /// What parts work with in a test.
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
  /// All parts, on a host without a kernel.
  convenience init(
    _ options: ControlPlaneOptions, saved: ControlPlane.SavedState = ControlPlane.SavedState(),
    _ dependencies: Dependencies
  ) throws {
    self.init(
      options, model: try smallModel(), saved: saved, random: SeededGenerator(seed: 1),
      dependencies)
  }
}
