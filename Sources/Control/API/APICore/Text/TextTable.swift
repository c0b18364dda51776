// SPDX-License-Identifier: Apache-2.0

/// Formats rows as aligned columns. Each column is as wide as its widest cell, and trailing spaces
/// are trimmed.
package struct TextTable {
  package enum Alignment {
    case left
    case right
  }

  private let alignments: [Alignment]
  private let separator: String
  private var rows: [[String]] = []

  package init(_ alignments: [Alignment], separator: String = "  ") {
    self.alignments = alignments
    self.separator = separator
  }

  /// Creates a table with a header row.
  package init(columns: [(title: String, alignment: Alignment)]) {
    self.init(columns.map(\.alignment))
    rows = [columns.map(\.title)]
  }

  /// Creates a table with a header row and left-aligned columns.
  package init(titles: String...) { self.init(columns: titles.map { ($0, .left) }) }

  package var columnCount: Int { alignments.count }

  /// Adds a row. Extra cells are ignored and missing cells are empty.
  package mutating func append(_ cells: [String]) {
    rows.append(cells.map(TextTable.printable))
  }

  /// Renders the rows. `minimum` gives the minimum width of each column.
  package func lines(indent: String = "", minimum: [Int] = []) -> [String] {
    let widths = alignments.indices.map { column in
      let widest = rows.map { column < $0.count ? $0[column].count : 0 }.max() ?? 0
      return max(widest, column < minimum.count ? minimum[column] : 0)
    }
    return rows.map { row in
      let cells = zip(zip(row, widths), alignments).map { pad($0.0, to: $0.1, $1) }
      return (indent + cells.joined(separator: separator)).trimmingTrailingSpaces
    }
  }

  /// The lines, each terminated by a newline.
  package func text(minimum: [Int] = []) -> String {
    lines(minimum: minimum).map { $0 + "\n" }.joined()
  }

  private func pad(_ cell: String, to width: Int, _ alignment: Alignment) -> String {
    let spaces = String(repeating: " ", count: max(0, width - cell.count))
    return alignment == .left ? cell + spaces : spaces + cell
  }

  /// Escapes terminal control characters, including newlines.
  package static func printable(_ text: String) -> String { TerminalSanitiser.line(text) }
}

extension String {
  fileprivate var trimmingTrailingSpaces: String {
    String(self[..<(lastIndex { $0 != " " }.map(index(after:)) ?? startIndex)])
  }
}
