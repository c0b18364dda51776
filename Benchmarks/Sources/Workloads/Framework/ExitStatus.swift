// SPDX-License-Identifier: Apache-2.0

/// pktbench's exit codes, following sysexits.h where possible.
package enum ExitStatus: Int32, Sendable, CaseIterable {
  case measured = 0
  /// Something failed, or frames are missing from the frame accounting.
  case failed = 1
  case usage = 64
  /// A required competitor or kernel feature is missing.
  case unavailable = 69
  case cannotWrite = 73
  case permission = 77
  case file = 78
  /// The run was interrupted, and cleanup has completed.
  case interrupted = 130

  package static let help = """
    EXIT STATUS
      0    everything was measured, and every frame is accounted for
      1    something failed, or the run is void: frames are not accounted for
      64   usage error
      69   a prerequisite of the scenario is missing
      73   the result file cannot be written
      77   the scenario needs root
      78   the scenario file is invalid
      130  interrupted; everything the scenario created has been removed
    """
}

/// A fatal scenario error with its exit status.
package struct ScenarioError: Error, Equatable, CustomStringConvertible {
  package let status: ExitStatus
  package let description: String

  package init(_ status: ExitStatus, _ description: String) {
    self.status = status
    self.description = description
  }
}
