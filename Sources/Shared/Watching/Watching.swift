// SPDX-License-Identifier: Apache-2.0

// The state shared by both planes for flow monitoring and packet capture
// (docs/how-to/observing.md).
//
// `FlowAndCaptureSinks` holds a `FlowTable`, in which workers and the kernel count each `Flow`, and
// `CaptureBuffers`, which deliver each `CapturedFrame`. A worker receives them as `MonitorHandles`
// through its `CaptureControl`. Tables and buffers exist only while in use.

/// The destinations for flow statistics and captured frames.
public struct FlowAndCaptureSinks: Sendable {
  /// The table in which flows are recorded; nil disables flow monitoring.
  public var flows: FlowTable?
  /// The buffers for captured frames; nil disables packet capture.
  public var capture: CaptureBuffers?

  public init(flows: FlowTable? = nil, capture: CaptureBuffers? = nil) {
    self.flows = flows
    self.capture = capture
  }
}
