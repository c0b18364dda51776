// SPDX-License-Identifier: Apache-2.0

import Foundation
import Workloads

/// Locates the wireguard-go executables.
struct WireGuardGo: Equatable, Sendable {
  /// The environment variable that overrides the path of `wireguard-go`.
  static let variable: String = "WEFT_WIREGUARD_GO"

  /// The path of `wireguard-go`.
  let program: String
  /// The path of `wg`, which configures it.
  let tool: String

  /// Finds `wireguard-go` by `variable` or in `PATH`, and `wg` next to it or in `PATH`.
  static func find(
    in environment: [String: String] = ProcessInfo.processInfo.environment
  ) throws(ScenarioError) -> WireGuardGo {
    let folders: [String] = (environment["PATH"] ?? "").split(separator: ":").map { String($0) }
    func first(_ paths: [String]) -> URL? {
      paths.first { FileManager.default.isExecutableFile(atPath: $0) }.map { URL(filePath: $0) }
    }
    let named: String? = environment[variable]
    guard let program = first(named.map { [$0] } ?? folders.map { $0 + "/wireguard-go" }) else {
      throw ScenarioError(
        .unavailable,
        "\"wireguard-go\" is NOT MEASURED: "
          + (named.map { "\($0) is not executable" } ?? "it is not in PATH")
          + "; set \(variable) to the path of a current one, as Debian sid has it")
    }
    let beside: String = program.deletingLastPathComponent().path
    guard let tool = first(([beside] + folders).map { $0 + "/wg" }) else {
      throw ScenarioError(
        .unavailable,
        "\"wireguard-go\" is NOT MEASURED: wg is neither in \(beside) nor in PATH; install "
          + "Debian's package wireguard-tools")
    }
    return WireGuardGo(program: program.path, tool: tool.path)
  }

  /// Records the program's version in the results that were measured against it.
  static func addingVersion(to results: [BenchmarkResult]) throws -> [BenchmarkResult] {
    var (results, version): ([BenchmarkResult], String?) = (results, nil)
    for index in results.indices where results[index].against == "wireguard-go" {
      version = try version ?? find().version()
      results[index].theirVersion = version
    }
    return results
  }

  /// Returns the reported version, such as `v0.0.20250522`.
  func version() throws -> String {
    let text: String = try LabNamespace("wireguard-go").output(of: [program, "--version"])
    return text.prefix { $0 != "\n" }.split(separator: " ").last.map { String($0) } ?? "unknown"
  }
}
