// SPDX-License-Identifier: Apache-2.0

/// Reads the SQLite database of another program.
package enum ForeignDatabase {
  package struct Failure: Error, CustomStringConvertible {
    package let description: String
  }

  /// Returns the text and blob values of a query, row after row. Waits for a writer.
  package static func values(
    of query: String, for keys: [String], at path: String, waitingSeconds seconds: Int
  ) throws(Failure) -> [[UInt8]] {
    var values: [[UInt8]] = []
    do throws(SQLiteFailure) {
      let connection = try SQLiteConnection(path: path, access: .readShared)
      connection.setBusyTimeout(seconds: seconds)
      try connection.rows(of: query, with: keys.map { .text($0) }) {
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
