// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import Reports

/// Work that weftd is started for, as it takes netlink.
struct DaemonSubtask {
  /// What weftd calls it.
  let name: String
  /// What is said if it fails.
  let failure: String

  /// Has it done with these files; returns what was printed.
  @discardableResult
  func run(_ paths: [String]) throws -> String {
    let (isSuccess, output) = try DaemonService.program().run(["--errand", name] + paths)
    guard isSuccess else { throw LaunchFailure(failure, quoting: output) }
    return output
  }

  /// Has a question about a file answered.
  func answer<Answer: Decodable>(about path: String) throws -> Answer {
    let output: String = try run([path])
    // Libraries may have warned before.
    let last = Data((output.split(separator: "\n").last ?? "").utf8)
    if let answer = try? JSONCoding.decode(Answer.self, from: last) { return answer }
    throw LaunchFailure("cannot parse weftd's output: install the same version of weft and weftd")
  }

  /// The same about bytes that are in no file.
  func answer<Answer: Decodable>(about bytes: [UInt8]) throws -> Answer {
    try WholeFile.makeDirectory("/run/weft", mode: 0o755)
    let path: String = "/run/weft/\(name).\(getpid())"
    try WholeFile.replace(path, by: bytes, mode: 0o600)
    defer { try? FileManager.default.removeItem(atPath: path) }
    return try answer(about: path)
  }
}
