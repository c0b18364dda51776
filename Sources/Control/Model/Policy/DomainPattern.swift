// SPDX-License-Identifier: Apache-2.0

/// An element of `domainNames`: a DNS name, or `*.` and a domain for all names below the domain.
package struct DomainPattern: Hashable, Sendable, CustomStringConvertible {
  package static let accepted: String = "a DNS name like api.example.com or *.example.com"

  /// In lower case, without a trailing dot.
  package let description: String

  package var isWildcard: Bool { description.utf8.first == UInt8(ascii: "*") }

  /// Returns nil for an invalid name, a single label or an IP address.
  package init?(_ text: String) {
    let name: Substring = text.dropLast(text.hasSuffix(".") ? 1 : 0)
    let labels: [Substring] = name.split(separator: ".", omittingEmptySubsequences: false)
    guard name.utf8.count <= 253, labels.count >= 2,
      labels.dropFirst(labels[0] == "*" ? 1 : 0).allSatisfy(Self.isLabel),
      labels.last?.allSatisfy(\.isNumber) == false
    else { return nil }
    description = name.lowercased()
  }

  /// Returns the pattern for the names that both patterns match, or nil if there are none.
  package func intersection(_ other: DomainPattern) -> DomainPattern? {
    covers(other) ? other : other.covers(self) ? self : nil
  }

  private func covers(_ other: DomainPattern) -> Bool {
    self == other || isWildcard && other.description.hasSuffix(String(description.dropFirst()))
  }

  private static func isLabel(_ text: Substring) -> Bool {
    1...63 ~= text.utf8.count
      && text.utf8.allSatisfy { 48...57 ~= $0 || 97...122 ~= $0 | 0x20 || "-_".utf8.contains($0) }
  }
}
