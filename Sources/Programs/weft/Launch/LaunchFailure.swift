// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// A command's error with its exit code. `ContainerHints.run` prints it for all commands.
struct LaunchFailure: Error {
  /// Exit codes from `sysexits.h`.
  enum Code: Int32 {
    case failed = 1
    case unavailable = 69
    case permission = 77
    case configuration = 78
  }

  private let text: String
  private let code: Code

  /// The last 20 lines of `output`, from another program, are quoted below the message.
  init(_ sentence: String, code: Code = .failed, quoting output: String = "") {
    text = sentence + output.split(separator: "\n").suffix(20).map { "\n  \($0)" }.joined()
    self.code = code
  }

  /// Runs `work`, printing a `LaunchFailure` and converting it to an exit code.
  static func reportingErrors(_ work: () throws -> Void) throws {
    do {
      try work()
    } catch let failure as LaunchFailure {
      StandardError.write("weft: \(failure.text)")
      throw ExitCode(failure.code.rawValue)
    }
  }
}
