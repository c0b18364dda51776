// SPDX-License-Identifier: Apache-2.0

import Foundation

struct Outcome: CustomStringConvertible {
  let line: String
  /// The exit code, or 128 plus the terminating signal.
  let status: Int32
  let output: String
  let errors: String

  var description: String { "'\(line)' ended with \(status): \(output)\(errors)" }

  var errorLines: [Substring] { errors.split(separator: "\n") }
}

/// Runs a command that may fail. Throws if it takes longer than `limit`.
func attempt(
  _ words: [String], environment: [String: String] = [:], limit: Duration = .seconds(90)
) throws -> Outcome {
  let process = try RunningProcess(words, environment: environment)
  guard let status = process.wait(limit) else {
    process.stop(with: SIGKILL)
    throw TestbedError(
      "'\(process.line)' did not end within \(limit): \(process.output)\(process.errors)")
  }
  return Outcome(
    line: process.line, status: status, output: process.output, errors: process.errors)
}

/// Runs a command and returns its standard output. Throws on a nonzero exit code.
@discardableResult
func run(_ words: [String], limit: Duration = .seconds(90)) throws -> String {
  let outcome = try attempt(words, limit: limit)
  guard outcome.status == 0 else { throw TestbedError("\(outcome)") }
  return outcome.output
}

/// Runs a space-separated command line. Throws on a nonzero exit code.
@discardableResult
func run(_ line: String, limit: Duration = .seconds(90)) throws -> String {
  try run(words(line), limit: limit)
}

func words(_ line: String) -> [String] { line.split(separator: " ").map(String.init) }
