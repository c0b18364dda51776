// SPDX-License-Identifier: Apache-2.0

import Foundation
import Laboratory

/// Puts a file in the place of another one, in one step.
func replace(_ path: String, by other: String) throws {
  guard unsafe rename(other, path) == 0 else { throw TestFailure.errno("rename") }
}

/// Whether a program is installed.
func isInstalled(_ program: String) -> Bool {
  ["/usr/bin/", "/bin/"].contains { unsafe access($0 + program, X_OK) == 0 }
}

/// Runs a program in the namespaces of the calling thread, and gives what it wrote.
@discardableResult
func run(_ words: String...) throws -> String {
  try Command.shell(words.joined(separator: " "))
}
