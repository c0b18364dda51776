// SPDX-License-Identifier: Apache-2.0

internal import Config
internal import Logging
internal import TOML

/// Reloads the configuration and mesh passwords within this process.
///
/// An invalid file changes nothing. Changed keys that need a restart are logged at every reload.
struct ConfigurationReloader: Sendable {
  let logger: Logger
  let threshold: LogThreshold
  /// Reads and validates the file. The error has one line per problem.
  let read: @Sendable (_ running: Configuration) throws(DaemonError) -> Configuration
  /// Applies the reloadable values.
  let apply: @Sendable (Configuration) async -> Void
  var drift: ConfigurationDriftMonitor?

  /// Reads the files, and refuses a main file that has been truncated.
  func files(for running: Configuration) throws(DaemonError) -> Configuration {
    let file: Configuration = try read(running)
    if let problem: String = running.truncation(in: file) {
      throw DaemonError(.configuration, problem)
    }
    return file
  }

  func reload(_ running: inout Configuration) async {
    let file: Configuration
    do {
      file = try files(for: running)
    } catch {
      await drift?.record(running)
      let problems = error.description.split(separator: "\n")
      for problem in problems {
        logger.error("configuration", metadata: ["problem": "\(problem)"])
      }
      logger.error(
        "not reloaded, everything stays as it was", metadata: ["problems": "\(problems.count)"])
      return
    }
    await adopt(file, into: &running)
  }

  func adopt(_ file: Configuration, into running: inout Configuration) async {
    file.remarks.log(to: logger)
    let levelBefore = running.logLevel
    let changes = running.adopt(file)
    running.sources = file.sources
    // First, so that no status shows the effects of a reload and still asks for it.
    await drift?.record(running)
    // Log the reload at the more verbose of the old and new levels.
    threshold.level = min(levelBefore, running.logLevel)
    // In a separate task, so that a shutdown does not leave the change half applied.
    await Task { [running] in await apply(running) }.value
    logger.notice("reloaded", metadata: ["changed": "\(list(changes.taken))"])
    if let advice: String = running.adviceOnRange(changedIn: file) {
      logger.warning(
        "changed keys are not in effect",
        metadata: ["keys": "\(list(changes.waiting))", "advice": "\(advice)"])
    } else if !changes.waiting.isEmpty {
      logger.warning(
        "changed keys need a restart of weftd", metadata: ["keys": "\(list(changes.waiting))"])
    }
    threshold.level = running.logLevel
  }

  private func list(_ keys: [String]) -> String {
    keys.isEmpty ? "nothing" : keys.joined(separator: ",")
  }
}

extension [ConfigurationIssue] {
  func log(to logger: Logger) {
    for issue in self { logger.warning("configuration", metadata: ["problem": "\(issue)"]) }
  }
}
