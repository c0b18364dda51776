// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Workloads

/// Writes a report as a terminal table and as optional JSON and HTML files.
struct ReportOutput: Equatable {
  /// Paths; `-` is standard output, instead of the table.
  let json: String?
  let html: String?

  private var files: [(option: String, path: String)] {
    [("--json", json), ("--html", html)].compactMap { option, path in path.map { (option, $0) } }
  }

  /// Checks that the output files are writable before a long run starts.
  func check() throws(ScenarioError) {
    guard json == nil || json != html else {
      throw ScenarioError(.usage, "--json and --html name the same place; accepted: one for each")
    }
    let manager = FileManager.default
    for (option, path) in files where path != "-" {
      var isDirectory = false
      if manager.fileExists(atPath: path, isDirectory: &isDirectory), isDirectory {
        throw ScenarioError(
          .cannotWrite, "\(option): \(path) is a directory; accepted: a file's path or -")
      }
      let directory = URL(filePath: path).deletingLastPathComponent().path
      guard manager.isWritableFile(atPath: directory) else {
        throw ScenarioError(
          .cannotWrite,
          "\(option): cannot create a file in \(directory); accepted: a path in a writable "
            + "directory, or - for standard output")
      }
    }
  }

  /// Writes all outputs. Files are replaced atomically.
  func write(_ report: BenchmarkReport) throws(ScenarioError) {
    if !files.contains(where: { $0.path == "-" }) { print(report.text(), terminator: "") }
    for (option, path) in files {
      do {
        let text: String = option == "--json" ? try report.json() : ReportPage(report).html
        if path == "-" {
          print(text, terminator: "")
        } else {
          try Data(text.utf8).write(to: URL(filePath: path), options: .atomic)
        }
      } catch {
        throw ScenarioError(.cannotWrite, "\(option): the results cannot be written: \(error)")
      }
    }
  }
}
