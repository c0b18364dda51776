// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import StatusAPI

/// Collects and timestamps the records of a running trace.
struct TraceRecording {
  /// The number of frames to record.
  private let count: Int
  /// The workers' clock, whose rate is unknown, at the start of the trace.
  private let startTicks: UInt64
  /// The cumulative count of lost records when the trace started.
  private let lostBefore: UInt64
  private var frames: [(ticks: UInt64, frame: TraceReport.Frame)] = []

  /// Starts a trace of `count` frames at worker clock time `ticks`.
  init(count: Int, ticks: UInt64, lostBefore: UInt64) {
    self.count = count
    startTicks = ticks
    self.lostBefore = lostBefore
  }

  var isComplete: Bool { frames.count >= count }

  mutating func add(_ record: TraceRecord, names: TraceDisplayNames) {
    let story = TraceFormatter(record: record, names: names)
    frames.append((record.ticks, story.frame(milliseconds: 0)))
  }

  /// Returns the first `count` frames in chronological order.
  ///
  /// The worker clock's rate is unknown, so it is calibrated from `ticks` and the elapsed
  /// `duration`. `lost` is the cumulative count of lost records.
  func report(ticks: UInt64, after duration: Duration, lost: UInt64) -> TraceReport {
    let passed = Double(ticks >= startTicks ? ticks - startTicks : 0)
    let perTick = passed > 0 ? duration / .milliseconds(1) / passed : 0
    // Each worker records up to `count` frames, so there may be too many.
    let first = frames.enumerated().sorted {
      ($0.element.ticks, $0.offset) < ($1.element.ticks, $1.offset)
    }.prefix(count)
    let placed = first.map { entry in
      var frame = entry.element.frame
      let since = entry.element.ticks >= startTicks ? entry.element.ticks - startTicks : 0
      frame.milliseconds = (Double(since) * perTick * 1000).rounded() / 1000
      return frame
    }
    return TraceReport(frames: placed, lost: lost &- lostBefore)
  }
}

extension TraceDisplayNames {
  /// Resolves an interface name, pod name, or namespace name or path to a port.
  func port(named name: String) throws(RequestValidationError) -> PortIndex {
    let exact = ports.filter { $0.value.interface == name }
    let matching =
      exact.isEmpty
      ? ports.filter { port in
        port.value.pod == name
          || port.value.netns.map { $0 == name || ContainerNamespace.label($0) == name } ?? false
      } : exact
    if matching.count == 1, let port = matching.first?.key { return port }
    let all = ports.sorted { $0.key.number < $1.key.number }.map { text($0.key) }
      .filter { !$0.isEmpty }
    let shown = all.prefix(8).joined(separator: ", ")
    let mistake =
      matching.isEmpty ? "there is no port '\(name)'" : "'\(name)' has several ports"
    throw RequestValidationError(
      mistake, field: "port",
      accepted: "one of the interfaces \(shown)\(all.count > 8 ? " and others" : "")")
  }
}
