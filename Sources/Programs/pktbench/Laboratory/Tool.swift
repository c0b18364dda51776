// SPDX-License-Identifier: Apache-2.0

import Foundation

/// Other people's programs, whose packages are called as they are.
enum Tool {
  /// Throws unless it is in `PATH`.
  static func require(_ name: String) throws(ScenarioError) {
    let folders: [Substring] = (ProcessInfo.processInfo.environment["PATH"] ?? "")
      .split(separator: ":")
    guard folders.contains(where: { FileManager.default.isExecutableFile(atPath: "\($0)/\(name)") })
    else {
      throw ScenarioError(.unavailable, "\(name) is not in PATH; install the package \(name)")
    }
  }
}
