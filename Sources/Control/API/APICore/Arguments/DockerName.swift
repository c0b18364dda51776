// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// Helpers for Docker container names and IDs.
package enum DockerName {
  /// The length of a short ID, as shown by `docker ps`.
  package static let shortLength: Int = Owner.shortIDLength
  package static let linkDirectory: String = Owner.linkDirectory

  package static func short(_ fullID: String) -> String { String(fullID.prefix(shortLength)) }

  /// Whether `text` is exactly `length` lowercase hexadecimal digits.
  package static func isIdentifier(_ text: some StringProtocol, length: Int = 64) -> Bool {
    text.utf8.count == length && text.utf8.allSatisfy { 48...57 ~= $0 || 97...102 ~= $0 }
  }

  /// Whether `text` is a valid container name or ID prefix.
  package static func isName(_ text: String) -> Bool {
    1...255 ~= text.utf8.count && !text.hasPrefix(".")
      && text.utf8.allSatisfy { 48...57 ~= $0 || 97...122 ~= $0 | 0x20 || "-_.".utf8.contains($0) }
  }

  /// Removes the `ID_` that Compose puts before the name while a container and its replacement
  /// exist.
  package static func permanent(_ name: String) -> String {
    let rest: Substring = name.dropFirst(shortLength)
    let isTemporary: Bool =
      isIdentifier(name.prefix(shortLength), length: shortLength) && rest.first == "_"
      && rest.count > 1
    return isTemporary ? String(rest.dropFirst()) : name
  }

  /// Extracts the short container ID from a path in `linkDirectory`; nil for other paths.
  package static func container(linkedBy path: String) -> String? {
    Owner.namespace(path).linkedContainer
  }
}
