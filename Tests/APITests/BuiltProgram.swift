// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport

/// The programs of this package, as they were built with the tests.
enum BuiltProgram {
  /// Returns the path of a binary next to the test bundle.
  static func path(_ name: String) -> String { "\(buildDirectory)/\(name)" }

  /// Runs a built binary and returns its standard output.
  static func output(of name: String, _ arguments: [String]) async throws -> Data {
    try await output(ofFile: path(name), arguments)
  }

  static func output(ofFile path: String, _ arguments: [String]) async throws -> Data {
    try await blocking {
      let process = Process()
      let output = Pipe()
      process.executableURL = URL(fileURLWithPath: path)
      process.arguments = arguments
      process.standardInput = FileHandle.nullDevice
      process.standardOutput = output
      try process.run()
      let data = try output.fileHandleForReading.readToEnd() ?? Data()
      process.waitUntilExit()
      return data
    }
  }
}
