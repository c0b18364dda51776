// SPDX-License-Identifier: Apache-2.0

import Foundation
import Reports

/// All that a run found, and on which machine; the whole of the result file.
struct BenchmarkReport: Codable, Equatable, Sendable {
  /// Raised when a key changes its meaning or goes away.
  static let schema = 1

  var schema = BenchmarkReport.schema
  var machine: MachineReport
  var measures: [BenchmarkResult]
  /// For each competitor that was left out as it is not on the machine, how to get it.
  var absent: [String]?
  /// What a reader has to know about the figures; nil if nothing.
  var caveats: [String]?
  /// The steps of the standard set that failed, each with its reason.
  var failures: [String]?
  /// What `pktbench doctor` has found to limit the machine.
  var limits: [String]?

  /// Gathers a run's results.
  init(machine: MachineReport, measures: [BenchmarkResult]) {
    self.machine = machine
    self.measures = measures
  }

  /// Frames of ours that nobody can account for.
  var lost: Int { measures.reduce(0) { $0 &+ $1.lost } }

  /// The result file's text, with a line break at the end.
  func json() throws -> String { try JSONCoding.pretty(self) + "\n" }
}

extension BenchmarkReport {
  /// Bytes of a result file at most; the standard set has a hundredth of that.
  private static let fileLengthMax: Int = 8 << 20

  /// Reads a result file.
  init(file path: String) throws(ScenarioError) {
    let advice: String = "accepted: a file written by pktbench --json"
    var bytes: Data
    do {
      let file = try FileHandle(forReadingFrom: URL(filePath: path))
      bytes = try file.read(upToCount: Self.fileLengthMax + 1) ?? Data()
    } catch {
      throw ScenarioError(.file, "\(path) is missing or cannot be read; \(advice)")
    }
    if bytes.starts(with: [0xEF, 0xBB, 0xBF]) { bytes.removeFirst(3) }
    guard bytes.count <= Self.fileLengthMax,
      let read = try? JSONCoding.decode(Self.self, from: bytes)
    else {
      throw ScenarioError(.file, "\(path) is not a JSON result file of at most 8 MiB; \(advice)")
    }
    guard read.schema == Self.schema else {
      throw ScenarioError(
        .file, "\(path) has the schema \(read.schema), not \(Self.schema); use a newer pktbench")
    }
    self = read
  }
}
