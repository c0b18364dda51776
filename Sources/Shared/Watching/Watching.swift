// SPDX-License-Identifier: Apache-2.0

// What the planes share while somebody watches connections or captures frames
// (docs/how-to/observing.md).
//
// A `MonitorTargets` says what is wanted: a `FlowTable`, in which workers and the kernel count each
// `Flow`, and `CaptureBuffers`, through which they hand over each `CapturedFrame`. A worker gets it
// at its `CaptureControl`, as `MonitorHandles`. Nothing of this exists while nobody watches.

/// What the data plane is to record.
public struct MonitorTargets: Sendable {
  /// Where connections are counted; nil: nowhere.
  public var flows: FlowTable?
  /// Where frames are copied to; nil: nowhere.
  public var capture: CaptureBuffers?

  /// Names both.
  public init(flows: FlowTable? = nil, capture: CaptureBuffers? = nil) {
    self.flows = flows
    self.capture = capture
  }
}
