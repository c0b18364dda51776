// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Config
internal import FoundationEssentials
internal import TOML

/// Reports where the running configuration differs from its file.
///
/// The file is examined when the status is requested, because the daemon does not hear of every
/// change: systemd sends no SIGHUP if its check of the file fails. Problems name keys and lines but
/// never values, since a misplaced secret would reach everyone who may read the status.
actor ConfigurationDriftMonitor {
  private struct Comparison {
    let stamps: [String]
    let time: ContinuousClock.Instant
    let problems: [Problem]
  }

  /// A problem can also end by a change to the host, which no stamp shows.
  private static let recheckInterval: Duration = .seconds(5)

  private let clock: @Sendable () -> ContinuousClock.Instant
  /// Reads and validates the file as a start would.
  private let read: @Sendable () throws(DaemonError) -> Configuration
  private var running: Configuration
  private var last: Comparison?

  init(
    running: Configuration, clock: @escaping @Sendable () -> ContinuousClock.Instant,
    read: @escaping @Sendable () throws(DaemonError) -> Configuration
  ) {
    self.running = running
    self.clock = clock
    self.read = read
  }

  /// Records the configuration that is in effect after a reload, also after a refused one.
  func record(_ configuration: Configuration) {
    running = configuration
    last = nil
  }

  /// Validation reads the host's state and keys, so it is skipped while the files are unchanged.
  func current() -> [Problem] {
    let stamps: [String] = currentStamps()
    if let last, last.stamps == stamps,
      last.problems.isEmpty || clock() < last.time + Self.recheckInterval
    {
      return last.problems
    }
    let problems: [Problem] = compare()
    last = Comparison(stamps: stamps, time: clock(), problems: problems)
    return problems
  }

  /// The text of the configuration file, and the metadata of the password files.
  private func currentStamps() -> [String] {
    var paths: [String] = running.mesh.acceptedPasswordFiles
    if let path: String = running.mesh.passwordFile { paths.append(path) }
    var stamps: [String] = paths.map { Self.metadata(of: $0) }
    if let text: String = try? TOMLFile.text(running.file) { stamps.append(text) }
    return stamps
  }

  private static func metadata(of path: String) -> String {
    let target: String = URL(filePath: path).resolvingSymlinksInPath().path
    guard let attributes = try? FileManager.default.attributesOfItem(atPath: target) else {
      return ""
    }
    let keys: [FileAttributeKey] = [.systemFileNumber, .size, .posixPermissions]
    let numbers: [Int] = keys.compactMap { attributes.number($0) }
    let modified: Date? = attributes[.modificationDate] as? Date
    return "\(numbers) \(modified?.timeIntervalSince1970 ?? 0)"
  }

  private func compare() -> [Problem] {
    let file: Configuration
    do { file = try read() } catch { return [problem(for: error)] }
    var reloaded: Configuration = running
    let changes: ConfigurationChanges = reloaded.adopt(file)
    var restart: String = "restart weftd"
    if running.attachments.onStop != .keep {
      restart +=
        " (to keep containers attached, set attachments.on_stop = \"keep\" and reload first)"
    }
    return Problem.present([
      .restartNeeded: message(about: changes.waiting, remedy: restart),
      .reloadNeeded: message(about: changes.taken, remedy: "reload weftd"),
    ])
  }

  private func message(about keys: [String], remedy: String) -> String? {
    guard !keys.isEmpty else { return nil }
    return "changes to \(keys.joined(separator: ", ")) in \(running.file) are not in effect: "
      + "\(remedy), or undo them"
  }

  private func problem(for error: DaemonError) -> Problem {
    let summary: String = "weftd keeps its running configuration, but would not start again"
    guard let first: ConfigurationIssue = error.issues.first else {
      return Problem(.configurationInvalid, "\(summary): \(error)")
    }
    if first.line == nil, first.key.isEmpty {
      return Problem(
        .configurationInvalid, "\(summary): \(running.file) \(first.message); restore the file")
    }
    var places: [String] = error.issues.prefix(8).map { (issue: ConfigurationIssue) -> String in
      guard let line: Int = issue.line else { return issue.key }
      return issue.key.isEmpty ? "line \(line)" : "line \(line) (\(issue.key))"
    }
    if error.issues.count > places.count { places.append("and elsewhere") }
    return Problem(
      .configurationInvalid,
      "\(summary): \(running.file) is invalid at \(places.joined(separator: ", ")); correct what "
        + "`weftd --check \(running.file)` reports, and reload weftd")
  }
}
