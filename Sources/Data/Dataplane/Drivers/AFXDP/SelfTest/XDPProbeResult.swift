// SPDX-License-Identifier: Apache-2.0

internal import XDP

/// The self-test result for one XDP mode.
struct XDPProbeResult: Equatable, Sendable {
  /// Why the program could not be attached; nil if it was.
  var refusal: String?
  var sentCount = 0
  /// Test frames received intact.
  var arrivedCount = 0

  /// Whether the mode works. Tolerates a few lost frames on a busy machine.
  var carries: Bool { refusal == nil && sentCount > 0 && arrivedCount * 16 >= sentCount * 15 }
}

/// The self-test results for native and generic XDP. A mode that was not tested is nil.
struct XDPModeComparison: Equatable, Sendable {
  var native: XDPProbeResult?
  var generic: XDPProbeResult?

  /// The mode to use, or nil if neither works.
  ///
  /// Native mode is preferred because it keeps frames on their queue.
  var choice: AttachMode? {
    native?.carries == true ? .native : generic?.carries == true ? .generic : nil
  }

  subscript(mode: AttachMode) -> XDPProbeResult? {
    get { mode == .native ? native : generic }
    set {
      if mode == .native { native = newValue } else { generic = newValue }
    }
  }

  /// Explains the choice of mode for status output.
  func reason(for mode: AttachMode, isAskedFor: Bool) -> String {
    guard let chosen = self[mode] else { return "\(mode)" }
    let other: AttachMode = mode == .native ? .generic : .native
    return "\(mode): " + (isAskedFor ? "asked for; " : "")
      + "carried \(chosen.arrivedCount) of \(chosen.sentCount) test frames"
      + (self[other].map { "; \(other) \(XDPModeComparison.failure($0))" } ?? "")
  }

  /// Describes how each tested mode failed, for the error message.
  var failures: String {
    [AttachMode.native, .generic].compactMap { mode in
      self[mode].map { "\(mode) \(XDPModeComparison.failure($0))" }
    }.joined(separator: ", ")
  }

  private static func failure(_ findings: XDPProbeResult) -> String {
    if let refusal = findings.refusal { return "was refused (\(refusal))" }
    return "carried \(findings.arrivedCount) of \(findings.sentCount)"
  }
}
