// SPDX-License-Identifier: Apache-2.0

package import ForwardingAPI

/// The paths of traced frames through the data plane: the response to `POST /trace`.
package struct TraceReport: Codable, Sendable, Equatable {
  /// The trace of one frame.
  package struct Frame: Codable, Sendable, Equatable {
    package enum Outcome: String, Codable, Sendable {
      case sent
      /// At least some flood copies were sent.
      case flooded
      case dropped
    }

    package var worker: UInt32
    /// The receive time, relative to the start of the trace.
    package var milliseconds: Double
    /// The ingress interface.
    package var port: String
    package var kind: PortReport.Kind
    /// The ingress container's network namespace, if any.
    package var netns: String?
    /// The ingress Kubernetes pod, as `namespace/name`.
    package var pod: String?
    /// The received length in bytes.
    package var length: UInt32
    /// Up to the first 128 received bytes, in hexadecimal.
    package var bytes: String
    package var steps: [Step]
    package var end: Outcome
    /// Why the frame or one of its flood copies was dropped; nil if none was.
    package var dropReason: String?

    package init(
      worker: UInt32, milliseconds: Double, port: String, kind: PortReport.Kind, netns: String?,
      length: UInt32, bytes: String, steps: [Step], end: Outcome, dropReason: String?
    ) {
      self.worker = worker
      self.milliseconds = milliseconds
      self.port = port
      self.kind = kind
      self.netns = netns
      self.length = length
      self.bytes = bytes
      self.steps = steps
      self.end = end
      self.dropReason = dropReason
    }

    private enum CodingKeys: String, CodingKey {
      case worker, milliseconds, port, kind, netns, pod, length, bytes, steps, end
      case dropReason = "drop_reason"
    }
  }

  /// The result of one pipeline stage for a traced frame.
  package struct Step: Codable, Sendable, Equatable {
    /// The stage: `open`, `parse`, `learn`, `look up`, `encapsulate`, or the frame's `end`.
    package var stage: String
    package var text: String

    package init(stage: String, text: String) {
      self.stage = stage
      self.text = text
    }
  }

  /// In order of reception.
  package var frames: [Frame]
  /// The number of frames lost to trace buffer overflow.
  package var lost: UInt64

  package init(frames: [Frame], lost: UInt64) {
    self.frames = frames
    self.lost = lost
  }
}
