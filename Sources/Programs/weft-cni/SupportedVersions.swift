// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials

/// The versions of the interface that are spoken.
enum SupportedVersions {
  static let all: [String] = ["0.3.0", "0.3.1", "0.4.0", "1.0.0", newest]
  private static let newest: String = "1.1.0"

  /// The version of a configuration, whatever else is wrong with it; else the newest.
  static func spoken(in input: Data) -> String {
    struct VersionField: Decodable { let cniVersion: String }
    let version = try? JSONDecoder().decode(VersionField.self, from: input).cniVersion
    return all.first { $0 == version } ?? newest
  }

  /// The answer to `VERSION`.
  static var answer: String {
    let list = all.map { "\"\($0)\"" }.joined(separator: ",")
    return "{\"cniVersion\":\"\(newest)\",\"supportedVersions\":[\(list)]}"
  }
}
