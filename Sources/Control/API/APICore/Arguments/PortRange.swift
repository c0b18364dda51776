// SPDX-License-Identifier: Apache-2.0

/// One port, or consecutive ports that are written `FIRST-LAST`.
package struct PortRange: Hashable, Sendable, CustomStringConvertible {
  package let numbers: ClosedRange<UInt16>

  package var first: UInt16 { numbers.lowerBound }
  package var count: UInt16 { UInt16(clamping: numbers.count) }
  package var description: String { count > 1 ? "\(first)-\(numbers.upperBound)" : "\(first)" }

  package init(_ first: UInt16, count: UInt16) {
    numbers = first...UInt16(clamping: Int(first) + Int(max(count, 1)) - 1)
  }

  /// Port 0 is invalid.
  package init?(_ text: Substring) {
    let ends: [UInt16] = text.split(separator: "-", maxSplits: 1, omittingEmptySubsequences: false)
      .map { UInt16($0) ?? 0 }
    guard let first = ends.first, let last = ends.last, first > 0, first <= last else { return nil }
    numbers = first...last
  }

  package func contains(_ port: UInt16) -> Bool { numbers.contains(port) }
  package func overlaps(_ other: Self) -> Bool { numbers.overlaps(other.numbers) }
  package func covers(_ other: Self) -> Bool { other.numbers.clamped(to: numbers) == other.numbers }
}

/// Ports that clients connect to, and the ports that those lead to. A range keeps its numbers.
package protocol PortTranslation {
  var port: UInt16 { get }
  var target: UInt16 { get }
  /// The number of consecutive ports.
  var count: UInt16 { get }
}

extension PortTranslation {
  package var ports: PortRange { PortRange(port, count: count) }
  package var targets: PortRange { PortRange(target, count: count) }
  package var isRange: Bool { count > 1 }

  /// Returns where one of `ports` leads.
  package func target(of number: UInt16) -> UInt16 { isRange ? number : target }
}
