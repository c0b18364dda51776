// SPDX-License-Identifier: Apache-2.0

import ControlPlane
package import Forwarding
import Synchronization
package import Watching

// Flows and captures of what the kernel carries (`bpf/watch.h`).
extension FastPath {
  package func watch(_ watch: Watch) throws(EngineFailure) {
    // First, so that whatever fails nobody records what is no longer wanted.
    let isTaken: Bool = watched.withLock { before in
      defer { before = watch }
      let hasTerms: Bool = watch.capture?.storeTerms(in: programs.captureTerms) ?? 0 == 0
      // Each change waits until no program runs with the map before.
      if watch.flows !== before.flows {
        programs.flowTable[0] = Self.entry(watch.flows?.descriptor)
      }
      if watch.capture !== before.capture {
        programs.captureRing[0] = Self.entry(watch.capture?.descriptor)
      }
      return hasTerms && (watch.flows == nil || programs.flowTable[0] != nil)
        && (watch.capture == nil || programs.captureRing[0] != nil)
    }
    try engine.watch(watch)
    guard isTaken else {
      throw EngineFailure(
        "the kernel takes no maps for flows or a capture; datapath = \"af_packet\" needs none")
    }
  }

  package var captureLostCount: UInt64 { programs.captureLosses[0] ?? 0 }

  private static func entry(_ descriptor: Int32?) -> UInt32? {
    descriptor.flatMap { UInt32(exactly: $0) }
  }
}
