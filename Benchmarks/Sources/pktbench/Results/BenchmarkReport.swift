// SPDX-License-Identifier: Apache-2.0

import APICore
import Foundation
import Workloads

/// All results of a run with the machine description: the root of the JSON result file.
struct BenchmarkReport: Codable, Equatable, Sendable {
  /// The schema version. Increment it when a key is removed or changes meaning.
  static let schema = 1

  var schema = BenchmarkReport.schema
  var machine: MachineReport
  var measures: [BenchmarkResult]
  /// Installation instructions for competitors that were skipped.
  var absent: [String]?
  /// Notes on interpreting the results.
  var caveats: [String]?
  /// The steps of the standard set that failed, each with its reason.
  var failures: [String]?
  /// The findings of `pktbench doctor`.
  var limits: [String]?

  init(machine: MachineReport, measures: [BenchmarkResult]) {
    self.machine = machine
    self.measures = measures
  }

  /// The total number of frames unaccounted for.
  var lost: Int { measures.reduce(0) { $0 &+ $1.lost } }

  /// Throws for the results of a quick build, since a table or plot alone does not name its build.
  func checkIsPublishable(file path: String) throws(ScenarioError) {
    guard machine.weft.contains(Version.quickBuildSuffix) else { return }
    throw ScenarioError(
      .file,
      "\(path) was measured with a quick build; --markdown and --svg accept only results of "
        + "programs from make build or a package")
  }

  /// Encodes the report as JSON with a trailing newline.
  func json() throws -> String { try JSONCoding.pretty(self) + "\n" }
}

extension BenchmarkReport {
  /// The maximum result file size in bytes, about 100 times that of the standard suite.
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
