// SPDX-License-Identifier: Apache-2.0

import Inet
import Telemetry
import Wire

/// The receiving end of one peer's surveys.
struct SurveyResponder: Sendable {
  /// The time within which a trial's padding and its probe arrive.
  private static let paddingLifetime: Duration = .milliseconds(500)

  private var batchedCount: Int = 0
  private var singleCount: Int = 0
  private var paddingEnd: MeshInstant?
  /// Where the probes from each lane's port come from, after any NAT.
  private var laneSources: [UInt8: UnderlaySocketAddress] = [:]
  private var probedAt = MeshInstant(nanoseconds: 0)
  private var budget = TokenBucket(countMax: 512, pause: .milliseconds(1))

  func isLaneSource(_ source: UnderlaySocketAddress, within age: Duration, now: MeshInstant) -> Bool
  {
    probedAt.duration(to: now) < age && laneSources.values.contains(source)
  }

  mutating func receivePadding(length: Int, now: MeshInstant) {
    if paddingEnd.isDue(now) { (batchedCount, singleCount) = (0, 0) }
    paddingEnd = now.advanced(by: Self.paddingLifetime)
    if length == SegmentationPadding.batchedLength { batchedCount += 1 } else { singleCount += 1 }
  }

  /// Returns whether to echo the probe.
  mutating func receive(
    _ probe: SurveyProbe, from source: UnderlaySocketAddress, now: MeshInstant
  ) -> Bool {
    switch probe.subject {
    case SurveyProbe.batch:
      defer { batchedCount = 0 }
      guard batchedCount >= SegmentationPadding.count else { return false }
    case SurveyProbe.singles:
      defer { (batchedCount, singleCount) = (0, 0) }
      guard singleCount == SegmentationPadding.count else { return false }
    case SurveyProbe.ecnSubjects: break
    // A NAT may have given a lane's former mapping to the mesh port.
    case SurveyProbe.meshPort: laneSources = laneSources.filter { $1 != source }
    default: (laneSources[probe.subject], probedAt) = (source, now)
    }
    return budget.take(now: now)
  }
}
