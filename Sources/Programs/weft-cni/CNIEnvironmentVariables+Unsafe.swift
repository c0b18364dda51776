// SPDX-License-Identifier: Apache-2.0

import Glibc

/// Reads the `CNI_*` environment variables.
///
/// Sound: each `getenv` result is copied before the next call.
enum CNIEnvironmentVariables {
  private static let names = [
    "CNI_COMMAND", "CNI_CONTAINERID", "CNI_NETNS", "CNI_IFNAME", "CNI_ARGS", "CNI_PATH",
  ]

  static func read() -> [String: String] {
    var values: [String: String] = [:]
    for name in names {
      if let text = unsafe getenv(name) { values[name] = unsafe String(cString: text) }
    }
    return values
  }
}
