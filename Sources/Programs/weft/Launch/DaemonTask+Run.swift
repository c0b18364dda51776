// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import HostAPI

extension DaemonTask {
  /// Runs the task in a new weftd and returns its output.
  @discardableResult
  func run(_ input: Input) throws -> Output {
    let line: [UInt8] = Array(try JSONCoding.compact(input)) + [UInt8(ascii: "\n")]
    let (isSuccess, output) = try DaemonLauncher.program().run(["--task", name], input: line)
    guard isSuccess else { throw LaunchFailure(failure, quoting: output) }
    // Use the last line, because libraries may print warnings first.
    let last = Data((output.split(separator: "\n").last ?? "").utf8)
    if let result = try? JSONCoding.decode(Output.self, from: last) { return result }
    throw LaunchFailure("cannot parse weftd's output: install the same version of weft and weftd")
  }
}
