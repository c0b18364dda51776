// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import HostAPI
import HostNetwork
import Laboratory
import Workloads

/// Runs a benchmark command: checks prerequisites, handles signals, cleans up and writes results.
struct ScenarioRunner {
  /// The command name, for messages.
  let name: String
  let needsRoot: Bool
  let output: ReportOutput
  let isQuiet: Bool

  /// Runs one scenario. Throws an `ExitCode` on failure.
  static func run(
    _ scenario: any Scenario.Type, _ plan: ScenarioPlan, results: ResultOptions
  ) throws {
    let description: ScenarioDescription = scenario.description
    try ScenarioRunner(name: description.name, needsRoot: description.needsRoot, results: results)
      .run(daemon: plan.streams?.program ?? plan.sharedMemory?.program) { run, report in
        report.measures = try scenario.results(of: plan, in: run)
      }
  }

  /// Calls `measure` to fill a report, then writes it. Throws an `ExitCode` on failure.
  ///
  /// - Parameter daemon: The path from `--weftd`, whose version then goes into the report too.
  func run(
    daemon: String? = nil, _ measure: (ScenarioRun, inout BenchmarkReport) throws -> Void
  ) throws {
    try perform { run in
      var report: BenchmarkReport = try measured(measure, in: run)
      if let daemon {
        let version: String = try Command.run([daemon, "--version"])
        report.machine.weft += ", weftd " + version.trimmingCharacters(in: .newlines)
      }
      try output.write(report)
      guard report.lost == 0 else {
        throw ScenarioError(
          .failed, "the run is void: \(report.lost) frames are unaccounted for")
      }
      if let failures = report.failures {
        throw ScenarioError(.failed, "\(failures.count) steps have failed; the results say why")
      }
    }
  }

  /// Runs `body` with signal handling and cleanup. Throws an `ExitCode` on failure.
  func perform(_ body: (ScenarioRun) throws -> Void) throws {
    try Self.reportingErrors {
      try output.check()
      guard !needsRoot || SystemInfo.isRoot else {
        throw ScenarioError(
          .permission, "\(name) requires root to create interfaces and namespaces; start it as root"
        )
      }
      let run: ScenarioRun = ScenarioRun { [isQuiet] line in
        if !isQuiet { ScenarioRunner.logError(line) }
      }
      let trap = SignalTrap(run)
      defer {
        run.cleanUps.run()
        extendLifetime(trap)
      }
      ScenarioRun.removeLeftovers()
      try body(run)
    }
  }

  private func measured(
    _ measure: (ScenarioRun, inout BenchmarkReport) throws -> Void, in run: ScenarioRun
  ) throws -> BenchmarkReport {
    defer { run.cleanUps.run() }
    let watch = MachineLoadMonitor()
    var report = BenchmarkReport(machine: watch.report(), measures: [])
    try measure(run, &report)
    try run.check()
    report.machine = watch.report()
    report.machine.gigahertz = CPUFrequencyProbe.gigahertz()
    report.limits = try? DoctorCommand.findings().filter { $0.level != .ok }.map(\.sentence)
    return report
  }

  /// Runs `body`, printing any error and converting it to an `ExitCode`.
  static func reportingErrors(_ body: () throws -> Void) throws {
    do { try body() } catch {
      let known = error as? ScenarioError ?? ScenarioError(.failed, "\(error)")
      logError(known.description)
      throw ArgumentParser.ExitCode(known.status.rawValue)
    }
  }

  /// Writes a line to standard error.
  static func logError(_ line: String) {
    FileHandle.standardError.write(Data("pktbench: \(line)\n".utf8))
  }
}

extension ScenarioRunner {
  init(name: String, needsRoot: Bool, results: ResultOptions) {
    self.init(
      name: name, needsRoot: needsRoot,
      output: ReportOutput(json: results.json, html: results.html), isQuiet: results.quiet)
  }
}
