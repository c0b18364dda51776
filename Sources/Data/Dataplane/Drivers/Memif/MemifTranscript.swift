// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Glibc
internal import XDP

/// The accepted messages of a client's handshake, which the next daemon replays after a handover.
final class MemifTranscript {
  private var messages: [MemifConnection.Message] = []

  deinit {
    for descriptor in messages.compactMap(\.descriptor) { close(descriptor) }
  }

  /// Records `received`, which decodes to `message`. The caller keeps ownership of the descriptor.
  func record(
    _ received: MemifConnection.Message, as message: MemifMessage
  ) throws(MemifProtocolError) {
    var kept = MemifConnection.Message(bytes: received.bytes, descriptor: nil)
    // The session has checked only these descriptors. Closing another one could block.
    switch (message, received.descriptor) {
    case (.addRegion, let descriptor?), (.addRing, let descriptor?):
      let copy: CInt = fcntl(descriptor, F_DUPFD_CLOEXEC, 0)
      guard copy >= 0 else {
        throw MemifProtocolError("a descriptor cannot be kept: \(errorText(errno))")
      }
      kept.descriptor = copy
    default: break
    }
    messages.append(kept)
  }

  /// Passes the messages, and the ownership of their descriptors, to the caller.
  func take() -> [MemifConnection.Message] {
    defer { messages = [] }
    return messages
  }
}
