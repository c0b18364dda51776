// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Synchronization
internal import XDP

/// The XDP program of a port, on its interface until it is detached once.
final class PortProgram: Sendable {
  let program: XDPProgram
  let mode: AttachMode
  let reason: String
  /// The kernel's number of the program.
  let identifier: UInt32
  private let attachment: Mutex<Slot>

  private struct Slot: ~Copyable {
    var attachment: XDPAttachment?
  }

  /// Attaches a program to a port's interface: to the underlay for as long as this process lives,
  /// to a station's for as long as the interface does.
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

  /// Detaches; gives why it could not.
  ///
  /// That the program or the interface is gone already, or that somebody put another program there,
  /// is no error.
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
