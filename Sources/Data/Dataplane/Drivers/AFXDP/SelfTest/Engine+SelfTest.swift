// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import XDP

/// The XDP attach mode chosen for a port, with an explanation for status output.
struct SelectedXDPMode: Equatable, Sendable {
  var mode: XDPMode
  /// Why the mode was chosen. Nil to use the attachment's own reason.
  var reason: String?
  /// Text appended to the reason.
  var remark: String?

  /// Returns the explanation shown in the port's status.
  func reason(of attachment: borrowing XDPAttachment) -> String {
    let text = reason ?? attachment.reason
    return remark.map { "\(text); \($0)" } ?? text
  }
}

extension Engine {
  /// Selects the XDP mode for a new port, using a self-test where possible.
  ///
  /// A successful test leaves a drop-all program attached until the port's program replaces it.
  func selectXDPMode(
    of request: PortRequest, _ source: XDPModeSelection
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
