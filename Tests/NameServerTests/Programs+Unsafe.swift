// SPDX-License-Identifier: Apache-2.0

import Foundation
import Laboratory

/// Atomically renames `other` to `path`.
func replace(_ path: String, by other: String) throws {
  guard unsafe rename(other, path) == 0 else { throw TestFailure.errno("rename") }
}

func isInstalled(_ program: String) -> Bool {
  ["/usr/bin/", "/bin/"].contains { unsafe access($0 + program, X_OK) == 0 }
}

/// Runs a shell command in the calling thread's namespaces and returns its output.
@discardableResult
func run(_ words: String...) throws -> String {
  try Command.shell(words.joined(separator: " "))
}
