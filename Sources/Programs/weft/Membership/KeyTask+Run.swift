// SPDX-License-Identifier: Apache-2.0

import CLinux
import FoundationEssentials
import HostAPI
import MeshAPI

extension KeyTask {
  /// Disables core dumps. Call first in a command that handles secrets.
  static func forbidDumps() { _ = clinux_forbid_dumps() }

  /// Reads a token or key file; `-` is standard input.
  static func readSecret(_ path: String) throws -> [UInt8] {
    // The error for a missing file would quote the secret.
    guard !path.contains("weft-token-1-"), !path.contains("weft-root-key-1-") else {
      throw LaunchFailure(
        "a key or token was given in place of a path: name a file, or - for stdin")
    }
    do { return try FileIO.input(path, limit: 1 << 18) } catch {
      throw LaunchFailure(error.message)
    }
  }

  /// Throws the task's error.
  func run() throws -> Result {
    let result: Result = try DaemonTasks.keys.run(self)
    if let error = result.error { throw LaunchFailure(error) }
    return result
  }
}
