// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Config
internal import FoundationEssentials
internal import MeshAPI
internal import Posix
internal import TOML

/// Reports where the running configuration differs from its file.
///
/// The file is examined when the status is requested, because the daemon does not hear of every
/// change: systemd sends no SIGHUP if its check of the file fails. Problems name keys and lines but
/// never values, since a misplaced secret would reach everyone who may read the status.
actor ConfigurationDriftMonitor {
  private struct Stamps: Equatable {
    let mainText: String?
    let files: [FileStatus?]
    let keyLoss: String?
  }

  private struct Comparison {
    let stamps: Stamps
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
  /// Whether the daemon has started with its last valid files, and has not seen valid ones since.
  private var isFallback: Bool

  init(
    running: Configuration, isFallback: Bool = false,
    clock: @escaping @Sendable () -> ContinuousClock.Instant,
    read: @escaping @Sendable () throws(DaemonError) -> Configuration
  ) {
    self.running = running
    self.isFallback = isFallback
    self.clock = clock
    self.read = read
  }

  /// Records the configuration that is in effect after a reload, also after a refused one.
  func record(_ configuration: Configuration) {
    running = configuration
    last = nil
  }

  func current() -> [Problem] {
    let stamps: Stamps = currentStamps()
    return differences(at: stamps) + PackagedFile.problems(of: running, text: stamps.mainText)
  }

  /// Validation reads the host's state and keys, so it is skipped while the files are unchanged.
  private func differences(at stamps: Stamps) -> [Problem] {
    let awaitsRoutes: Bool = running.underlay.isAutomatic && running.underlay.interface == nil
    if let last, last.stamps == stamps,
      last.problems.isEmpty && !awaitsRoutes || clock() < last.time + Self.recheckInterval
    {
      return last.problems
    }
    let problems: [Problem] = compare()
    last = Comparison(stamps: stamps, time: clock(), problems: problems)
    return problems
  }

  private func currentStamps() -> Stamps {
    let mesh: Configuration.Mesh = running.mesh
    let folders: [String] =
      [ConfigurationFiles.folder(of: running.file)]
      + ConfigurationFiles.folders(besideTargetOf: running.file)
    let hostKey: String? = mesh.keysPath.map { "\($0)/\(KeyFiles.hostKey)" }
    var paths: [String] = folders + [mesh.passwordFile, mesh.tokenFile, hostKey].compactMap(\.self)
    paths += mesh.acceptedPasswordFiles
    paths += folders.flatMap { folder in Files.entries(of: folder).map { "\(folder)/\($0)" } }
    return Stamps(
      mainText: try? TOMLFile.text(running.file), files: paths.map { try? Files.status(of: $0) },
      keyLoss: running.keyLoss)
  }

  private func compare() -> [Problem] {
    if let loss: String = running.keyLoss { return invalid(loss) }
    let file: Configuration
    do { file = try read() } catch { return invalid(message(for: error)) }
    if let message: String = running.truncation(in: file) { return invalid(message) }
    isFallback = false
    var reloaded: Configuration = running
    let changes: ConfigurationChanges = reloaded.adopt(file)
    var restart: String = "restart weftd"
    if running.attachments.onStop != .keep {
      restart +=
        " (to keep containers attached, set attachments.on_stop = \"keep\" and reload first)"
    }
    if running.fixedKeys(changedIn: file).isEmpty { restart = "run 'weft reload' or \(restart)" }
    if let advice: String = running.adviceOnRange(changedIn: file) { restart = advice }
    let differences: [Problem] = Problem.present([
      .restartNeeded: message(about: changes.waiting, remedy: restart),
      .reloadNeeded: message(about: changes.taken, remedy: "run 'weft reload'"),
    ])
    // A skipped file comes and goes without a reload.
    return differences + hazards(of: differences.isEmpty ? file : running)
  }

  private func hazards(of configuration: Configuration) -> [Problem] {
    configuration.remarks.filter { $0.weight == .hazard }.map(\.description).prefix(8)
      .coded(.configurationWarning)
  }

  private func invalid(_ message: String) -> [Problem] {
    let fallback: String =
      "weftd has started with its last valid files, so later changes are not in effect: correct "
      + "\(running.file) and its folder, and run 'weft reload'"
    return [Problem(.configurationInvalid, message)]
      + Problem.present([.configurationFallback: isFallback ? fallback : nil])
      + hazards(of: running)
  }

  private func message(about keys: [String], remedy: String) -> String? {
    guard !keys.isEmpty else { return nil }
    return "changes to \(keys.joined(separator: ", ")) in \(running.file) or its folder are not "
      + "in effect: \(remedy), or undo them"
  }

  private func message(for error: DaemonError) -> String {
    let summary: String = "weftd keeps its running configuration, but cannot start from its files"
    guard let first: ConfigurationIssue = error.issues.first else { return "\(summary): \(error)" }
    if first.line == nil, first.key.isEmpty {
      let isPresent: Bool = FileManager.default.fileExists(atPath: first.file)
      return "\(summary): \(first.file) \(first.message); "
        + (isPresent ? "`weft check` says what is accepted" : "restore it")
    }
    var places: [String] = error.issues.prefix(8).map { (issue: ConfigurationIssue) -> String in
      guard let line: Int = issue.line else { return issue.key.isEmpty ? issue.file : issue.key }
      let place: String = issue.file == running.file ? "line \(line)" : "\(issue.file):\(line)"
      return issue.key.isEmpty ? place : "\(place) (\(issue.key))"
    }
    if error.issues.count > places.count { places.append("and elsewhere") }
    return "\(summary): \(running.file) is invalid at \(places.joined(separator: ", ")); correct "
      + "what `weftd --check \(running.file)` reports, and reload weftd"
  }
}
