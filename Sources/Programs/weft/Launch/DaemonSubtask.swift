// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials
import Glibc

/// A one-off task that `weft` delegates to `weftd --errand` because it needs netlink.
struct DaemonSubtask {
  /// The first argument of `--errand`.
  let name: String
  /// The error message if the task fails.
  let failure: String

  /// Runs the task and returns its output.
  @discardableResult
  func run(_ paths: [String]) throws -> String {
    let (isSuccess, output) = try DaemonLauncher.program().run(["--errand", name] + paths)
    guard isSuccess else { throw LaunchFailure(failure, quoting: output) }
    return output
  }

  /// Runs the task on a file and decodes its JSON output.
  func answer<Answer: Decodable>(about path: String) throws -> Answer {
    let output: String = try run([path])
    // Use the last line, because libraries may print warnings first.
    let last = Data((output.split(separator: "\n").last ?? "").utf8)
    if let answer = try? JSONCoding.decode(Answer.self, from: last) { return answer }
    throw LaunchFailure("cannot parse weftd's output: install the same version of weft and weftd")
  }

  /// Runs the task on a temporary file containing `bytes` and decodes its JSON output.
  func answer<Answer: Decodable>(about bytes: [UInt8]) throws -> Answer {
    try FileIO.makeDirectory("/run/weft", mode: 0o755)
    let path: String = "/run/weft/\(name).\(getpid())"
    try FileIO.replace(path, by: bytes, mode: 0o600)
    defer { try? FileManager.default.removeItem(atPath: path) }
    return try answer(about: path)
  }
}
