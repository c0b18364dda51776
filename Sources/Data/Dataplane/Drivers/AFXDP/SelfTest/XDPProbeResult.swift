// SPDX-License-Identifier: Apache-2.0

internal import XDP

/// What test frames have shown of one mode.
struct XDPProbeResult: Equatable, Sendable {
  /// Why the program could not be attached; nil if it was.
  var refusal: String?
  /// Test frames sent.
  var sentCount = 0
  /// Those of them that arrived, byte for byte.
  var arrivedCount = 0

  /// Whether frames come through; a few may be lost on a busy machine.
  var carries: Bool { refusal == nil && sentCount > 0 && arrivedCount * 16 >= sentCount * 15 }
}

/// The findings of both modes, and what follows from them.
struct XDPModeComparison: Equatable, Sendable {
  /// Nil if it was not tried.
  var native: XDPProbeResult?
  /// Nil if it was not tried.
  var generic: XDPProbeResult?

  /// The mode to use; nil if none carries frames.
  ///
  /// Native comes first: it keeps each queue's frames on that queue.
  var choice: AttachMode? {
    native?.carries == true ? .native : generic?.carries == true ? .generic : nil
  }

  /// What was found of a mode.
  subscript(mode: AttachMode) -> XDPProbeResult? {
    get { mode == .native ? native : generic }
    set {
      if mode == .native { native = newValue } else { generic = newValue }
    }
  }

  /// Why the mode was chosen, in a sentence for the status page.
  func reason(for mode: AttachMode, isAskedFor: Bool) -> String {
    guard let chosen = self[mode] else { return "\(mode)" }
    let other: AttachMode = mode == .native ? .generic : .native
    return "\(mode): " + (isAskedFor ? "asked for; " : "")
      + "carried \(chosen.arrivedCount) of \(chosen.sentCount) test frames"
      + (self[other].map { "; \(other) \(XDPModeComparison.failure($0))" } ?? "")
  }

  /// What each mode that was tried did, for the error if none carries frames.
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
