// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Synchronization
internal import XDP

/// A port's XDP program and its attachment to the interface.
final class PortProgram: Sendable {
  let program: XDPProgram
  let mode: AttachMode
  /// Explains the choice of mode for status output.
  let reason: String
  /// The kernel's ID of the attached program.
  let identifier: UInt32
  private let attachment: Mutex<Slot>

  private struct Slot: ~Copyable {
    var attachment: XDPAttachment?
  }

  /// Attaches the program. It stays on the underlay until this process exits, and on an access port
  /// until the interface is deleted.
  init(
    _ program: consuming XDPProgram, for request: PortRequest, _ settled: SelectedXDPMode
  ) throws(EngineFailure) {
    let made: XDPAttachment
    do {
      made = try program.attach(
        interfaceIndex: request.interfaceIndex, requested: settled.mode,
        lifetime: request.kind == .underlay ? .withProcess : .withDevice)
    } catch {
      throw .attach(error)
    }
    mode = made.mode
    reason = settled.reason(of: made)
    identifier = made.programIdentifier
    attachment = Mutex(Slot(attachment: made))
    self.program = program
  }

  /// Detaches the program and returns any failure.
  ///
  /// A missing interface, or a missing or replaced program, is not an error.
  func detach() -> EngineFailure? {
    attachment.withLock { slot in
      guard let attachment = slot.attachment.take() else { return nil }
      do throws(AttachError) {
        try attachment.detach()
      } catch .noInterface, .foreignProgram {
        return nil
      } catch {
        return .attach(error)
      }
      return nil
    }
  }
}
