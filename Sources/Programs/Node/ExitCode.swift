// SPDX-License-Identifier: Apache-2.0

internal import TOML

/// weftd's exit codes, following sysexits.h where applicable.
package enum ExitCode: Int32, Sendable {
  /// An internal error.
  case failed = 1
  case usage = 64
  /// A host resource is unavailable, for example because another weftd is running.
  case unavailable = 69
  /// With `--fall-back`: a token or another secret cannot be read yet.
  case temporary = 75
  /// Root privileges are required.
  case permission = 77
  /// The configuration is invalid or does not match the host.
  case configuration = 78
}

/// A fatal error with its exit code.
package struct DaemonError: Error, Equatable, CustomStringConvertible {
  package let code: ExitCode
  package let description: String
  /// The errors of an invalid configuration file.
  private(set) var issues: [ConfigurationIssue] = []

  package init(_ code: ExitCode, _ description: String) {
    self.code = code
    self.description = description
  }

  init(invalid errors: ConfigurationErrors) {
    self.init(.configuration, "\(errors)")
    issues = errors.issues
  }
}
