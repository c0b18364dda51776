// SPDX-License-Identifier: Apache-2.0

import ForwardingAPI

/// `weft trace`: one paragraph for each frame, a line for each stage.
extension TextReport {
  package static func text(_ trace: TraceReport, names: DisplayNames = DisplayNames()) -> String {
    var lines = trace.frames.enumerated().flatMap {
      [""] + paragraph($0.offset + 1, $0.element, names)
    }
    lines = Array(lines.dropFirst())
    if trace.frames.isEmpty { lines = ["no matching frames"] }
    if trace.lost > 0 {
      lines += ["", "\(trace.lost) more were lost: the trace buffer overflowed"]
    }
    return self.lines(lines)
  }

  private static func paragraph(
    _ number: Int, _ frame: TraceReport.Frame, _ names: DisplayNames
  ) -> [String] {
    let name = TextTable.printable(frame.port)
    let behind =
      switch frame.kind {
      case .underlay, .uplink: ""
      case .host: " (host)"
      case .container:
        (names.byInterface[frame.port] ?? frame.pod
          ?? frame.netns.map { ContainerNamespace.label($0) })
          .map { " (\(TextTable.printable($0)))" } ?? ""
      }
    let head =
      "#\(number)  worker \(frame.worker)  \(milliseconds(frame.milliseconds)) ms  "
      + "\(frame.length) bytes from \(name)\(behind)"
    var table = TextTable([.left, .left])
    for step in frame.steps {
      table.append([
        step.stage == "end" ? frame.end.rawValue : step.stage, names.renaming(step.text),
      ])
    }
    return [head] + table.lines(indent: "    ", minimum: [11])
  }

  /// Formats a number with exactly three decimals.
  private static func milliseconds(_ number: Double) -> String {
    let clamped = number.isFinite ? min(max(number, 0), 1e12) : 0
    let micros = UInt64((clamped * 1000).rounded())
    let rest = String(micros % 1000)
    return "\(micros / 1000)." + String(repeating: "0", count: 3 - rest.count) + rest
  }
}
