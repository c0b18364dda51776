// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// Why Weft was not started or stopped.
struct LaunchFailure: Error {
  /// Exit codes, with the numbers of `sysexits.h`.
  enum Code: Int32 {
    case failed = 1
    case unavailable = 69
    case permission = 77
    case configuration = 78
  }

  private let text: String
  private let code: Code

  /// A sentence, and below it what another program has said.
  init(_ sentence: String, code: Code = .failed, quoting output: String = "") {
    text = sentence + output.split(separator: "\n").suffix(20).map { "\n  \($0)" }.joined()
    self.code = code
  }

  /// Runs a command's work; a failure is printed and becomes the exit code.
  static func reportingErrors(_ work: () throws -> Void) throws {
    do {
      try work()
    } catch let failure as LaunchFailure {
      StandardError.write("weft: \(failure.text)")
      throw ExitCode(failure.code.rawValue)
    }
  }
}
