// SPDX-License-Identifier: Apache-2.0

/// The exit codes in the help of commands that call weftd. `ErrorReporter` chooses the codes.
enum ExitCodeHelp {
  /// The end of the section, for a command that lists its other codes itself.
  static let commonLines: String = """
      64    usage error
      69    weftd is not responding
      77    permission denied on weftd's socket
    """

  /// The EXIT CODES section in the help of commands that fail without a mesh.
  static let meshSection: String = section(
    failure: "weftd rejected the request (no mesh, for example) or failed")

  /// The whole section, with the meanings of the codes 0 and 1.
  static func section(
    success: String = "success", failure: String = "weftd rejected the request or failed"
  ) -> String {
    "EXIT CODES\n  0     \(success)\n  1     \(failure)\n\(commonLines)"
  }
}
