// SPDX-License-Identifier: Apache-2.0

// Flows, captures, metrics, the live page and cluster queries (docs/how-to/observing.md).
// `ObservedService` has their routes.
//
// `FlowRecorder` sweeps the data plane's flow table into a `RecentFlowBuffer`, which keeps recent
// records in a `FairShareLog`. `FlowEnricher` adds endpoint identities and policy verdicts, and
// `RotatingFlowLogFile` exports the records. `PacketCapturer` captures frames and encodes them with
// `PcapngWriter`. Recorder and capturer configure the data plane through a shared
// `MonitorSettingsMerger`. `ConnectionTracer` builds a `ConnectivityDiagnosis`.
//
// None of this runs on the control plane's queue, which only supplies `FlowDisplayNames` snapshots.

import Components
package import ControlPlane
import Synchronization
import Watching

/// Merges the flow recorder's and the packet capturer's settings and applies them to the data
/// plane.
package final class MonitorSettingsMerger: Sendable {
  let control: ControlPlane
  fileprivate let wanted: Mutex<FlowAndCaptureSinks> = Mutex(FlowAndCaptureSinks())

  package init(_ control: ControlPlane) { self.control = control }

  /// Updates the monitoring targets and waits until the data plane uses them.
  func change(
    _ change: @Sendable (inout FlowAndCaptureSinks) -> Void
  ) async throws(ControlPlaneError) {
    wanted.withLock { change(&$0) }
    try await control.track(self)
  }
}

extension ControlPlane {
  /// Reads the targets on the control plane's queue, so that the later of two concurrent changes
  /// wins.
  fileprivate func track(_ source: MonitorSettingsMerger) throws(ControlPlaneError) {
    try watch(source.wanted.withLock { $0 })
  }
}

/// The monotonic and wall clocks used for timestamps, in nanoseconds.
package struct MonitorTimestampClock: Sendable {
  /// Returns CLOCK_MONOTONIC, the data plane's clock, in nanoseconds.
  let now: @Sendable () -> UInt64
  /// Returns Unix time in nanoseconds.
  let wall: @Sendable () -> UInt64

  package init(wall: @escaping @Sendable () -> UInt64) {
    now = { FlowTable.now }
    self.wall = wall
  }

  /// The value to add to a monotonic time to get Unix time, modulo 2⁶⁴.
  var offset: UInt64 { wall() &- now() }

  static let second: UInt64 = 1_000_000_000
}
