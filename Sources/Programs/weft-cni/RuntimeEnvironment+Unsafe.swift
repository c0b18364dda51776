// SPDX-License-Identifier: Apache-2.0

import Glibc

/// What runtimes say in the environment.
///
/// Sound: each text is copied before the next call.
enum RuntimeEnvironment {
  private static let names = [
    "CNI_COMMAND", "CNI_CONTAINERID", "CNI_NETNS", "CNI_IFNAME", "CNI_ARGS", "CNI_PATH",
  ]

  /// The variables that are set.
  static func read() -> [String: String] {
    var values: [String: String] = [:]
    for name in names {
      if let text = unsafe getenv(name) { values[name] = unsafe String(cString: text) }
    }
    return values
  }
}
