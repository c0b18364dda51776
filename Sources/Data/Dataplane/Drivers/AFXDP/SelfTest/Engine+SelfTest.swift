// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import XDP

/// In which mode a port's program is to be attached, and what there is to say about it.
struct SelectedXDPMode: Equatable, Sendable {
  /// What to ask the kernel for.
  var mode: XDPMode
  /// Why, in a sentence; nil if only the attachment will tell.
  var reason: String?
  /// What to add to what the attachment tells.
  var remark: String?

  /// The sentence for the status page.
  func reason(of attachment: borrowing XDPAttachment) -> String {
    let text = reason ?? attachment.reason
    return remark.map { "\(text); \($0)" } ?? text
  }
}

extension Engine {
  /// Finds the mode for a port that is about to be opened, by test frames where that is possible.
  ///
  /// Nothing of a test is left behind but, if it succeeds, a program that drops all frames until
  /// the port's own takes its place.
  func settledMode(
    of request: PortRequest, _ source: PortModeSource
  ) throws(EngineFailure) -> SelectedXDPMode {
    let wanted = request.kind == .underlay ? options.underlayMode : options.stationMode
    switch source {
    case .driver:
      let remark = request.kind == .underlay ? "not tested" : nil
      guard request.needsNative else { return SelectedXDPMode(mode: wanted, remark: remark) }
      guard wanted != .generic else { throw .genericUnfit(interface: request.interface) }
      return SelectedXDPMode(
        mode: .native, reason: "native: supported by the driver", remark: remark)
    case .present:
      return try presentMode(of: request, wanted)
    case .tested(let sender, let cookie):
      var trial = try XDPModeProbe(
        request, wanted, by: sender, cookie: cookie, frameLengthMax: frameLengthMax)
      return try trial.run()
    }
  }

  private func presentMode(
    of request: PortRequest, _ wanted: XDPMode
  ) throws(EngineFailure) -> SelectedXDPMode {
    let remark = "not tested, because the interface may have live traffic"
    guard wanted == .automatic else { return SelectedXDPMode(mode: wanted, remark: remark) }
    let found: AttachMode?
    do { found = try XDPAttachment.ownMode(interfaceIndex: request.interfaceIndex) } catch {
      throw .attach(error)
    }
    guard let found else { return SelectedXDPMode(mode: .automatic, remark: remark) }
    return SelectedXDPMode(
      mode: found == .native ? .native : .generic,
      reason: "\(found): as the program that was there; \(remark)")
  }
}
