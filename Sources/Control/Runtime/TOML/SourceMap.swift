// SPDX-License-Identifier: Apache-2.0

/// A line of a file.
package struct SourcePlace: Hashable, Sendable, CustomStringConvertible {
  package let file: String
  /// One-based.
  package let line: Int

  package var description: String { "\(file):\(line)" }
}

/// Numbers the lines of several files consecutively, so that one integer locates a value.
package struct SourceMap: Sendable {
  /// The file that an issue without a line belongs to.
  package let mainFile: String
  /// Whether the main file has only white space, as after a failed write.
  package private(set) var isMainFileEmpty: Bool = false
  private var files: [(path: String, firstLine: Int)] = []
  private var nextLine: Int = 1

  package init(mainFile: String) { self.mainFile = mainFile }

  /// Returns the number of the file's first line.
  package mutating func append(_ path: String, text: String) -> Int {
    let firstLine: Int = nextLine
    if path == mainFile { isMainFileEmpty = text.allSatisfy(\.isWhitespace) }
    files.append((path, firstLine))
    nextLine += text.utf8.count { $0 == UInt8(ascii: "\n") } + 2
    return firstLine
  }

  package func place(of line: Int) -> SourcePlace {
    guard !files.isEmpty else { return SourcePlace(file: mainFile, line: line) }
    var (low, high): (Int, Int) = (0, files.count)
    while high - low > 1 {
      let middle: Int = (low + high) / 2
      if files[middle].firstLine <= line { low = middle } else { high = middle }
    }
    return SourcePlace(file: files[low].path, line: line - files[low].firstLine + 1)
  }

  /// For messages: `line 3` if there is only one file, otherwise `weft.d/shop.toml:3`.
  package func name(of line: Int) -> String {
    files.count > 1 ? place(of: line).description : "line \(line)"
  }
}
