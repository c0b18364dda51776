// SPDX-License-Identifier: Apache-2.0

/// Reads the SQLite database of another program.
package enum ForeignDatabase {
  package struct Failure: Error, CustomStringConvertible {
    package let description: String
  }

  /// Returns the text and blob values of a query with one parameter. Waits for a writer.
  package static func values(
    of query: String, for key: String, at path: String
  ) throws(Failure) -> [[UInt8]] {
    var values: [[UInt8]] = []
    do throws(SQLiteFailure) {
      try SQLiteConnection(path: path, access: .readShared).rows(of: query, with: [.text(key)]) {
        for value in $0 {
          if case .text(let text) = value { values.append(Array(text.utf8)) }
          if case .blob(let bytes) = value { values.append(bytes) }
        }
      }
    } catch {
      throw Failure(description: error.message)
    }
    return values
  }
}
