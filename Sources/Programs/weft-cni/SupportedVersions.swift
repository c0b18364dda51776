// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials

/// The supported CNI specification versions.
enum SupportedVersions {
  static let all: [String] = ["0.3.0", "0.3.1", "0.4.0", "1.0.0", newest]
  private static let newest: String = "1.1.0"

  /// Returns the configuration's version, even if the rest is invalid. Defaults to the newest.
  static func spoken(in input: Data) -> String {
    struct VersionField: Decodable { let cniVersion: String }
    let version = try? JSONDecoder().decode(VersionField.self, from: input).cniVersion
    return all.first { $0 == version } ?? newest
  }

  /// The response to `VERSION`.
  static var answer: String {
    let list = all.map { "\"\($0)\"" }.joined(separator: ",")
    return "{\"cniVersion\":\"\(newest)\",\"supportedVersions\":[\(list)]}"
  }
}
