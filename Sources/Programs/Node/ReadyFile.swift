// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials

/// A file by which a probe tells that this weftd serves, and not the one that it is to replace,
/// which answers at the same sockets.
struct ReadyFile: Sendable {
  private let path: String

  /// Removes what an earlier run has left; nil if the environment names no file.
  init?() {
    guard let path = ProcessInfo.processInfo.environment["WEFT_READY_FILE"], !path.isEmpty else {
      return nil
    }
    self.path = path
    try? FileManager.default.removeItem(atPath: path)
  }

  /// If it cannot be made, the probe fails and says so.
  func make() { _ = FileManager.default.createFile(atPath: path, contents: nil) }
}
