// SPDX-License-Identifier: Apache-2.0

// Shows people what the data plane records (docs/how-to/observing.md).
//
// The `FlowRecorder` has flows counted while somebody wants them, and sweeps them into a
// `FlowJournal`, which keeps the last ones in a `FairShareLog`. A `FlowEnricher` says who their
// ends are and what policies make of them, and a `FlowFile` writes them for log collectors.
// The `PacketCapturer` has frames copied, which a `PcapngWriter` writes. Both tell the data plane
// what they want through one `MonitoringControl`.
// `Diagnosis+Asking` puts together why somebody is not reached, and `WebUIAssets` are those of the
// live page, which `ControlAPI` serves.
//
// Nothing of this runs on the control plane's queue, which only hands out a `FlowLabels`.

package import ControlPlane
import Synchronization
import Watching

/// What the data plane is to record, for the two who each want a part of it.
package final class MonitoringControl: Sendable {
  let control: ControlPlane
  fileprivate let wanted: Mutex<MonitorTargets> = Mutex(MonitorTargets())

  /// One with which nothing is recorded.
  package init(_ control: ControlPlane) { self.control = control }

  /// Returns when the data plane records just what is wanted after a change.
  func change(_ change: @Sendable (inout MonitorTargets) -> Void) async throws(ControlPlaneError) {
    wanted.withLock { change(&$0) }
    try await control.track(self)
  }
}

extension ControlPlane {
  /// Reads on this queue, so that of two changes the later one holds.
  fileprivate func track(_ source: MonitoringControl) throws(ControlPlaneError) {
    try watch(source.wanted.withLock { $0 })
  }
}

/// Why flows or frames cannot be had.
package enum ObservingError: Error, Sendable {
  /// The control plane has refused.
  case control(ControlPlaneError)
  /// Something else is in the way; a sentence.
  case conflict(String)
  /// There is no such capture; a sentence.
  case notFound(String)
  /// The kernel has refused memory; a sentence.
  case failed(String)
}

/// Nanoseconds of the two clocks that records need.
package struct ObservingClock: Sendable {
  /// Of CLOCK_MONOTONIC, as the data plane reads it.
  let now: @Sendable () -> UInt64
  /// Since 1970.
  let wall: @Sendable () -> UInt64

  /// The data plane's clock, and one for the time of day.
  package init(wall: @escaping @Sendable () -> UInt64) {
    now = { FlowTable.now }
    self.wall = wall
  }

  /// What makes a time of the first one a time of the second, modulo 2⁶⁴.
  var offset: UInt64 { wall() &- now() }

  static let second: UInt64 = 1_000_000_000
}
