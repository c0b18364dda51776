// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials
import HostAPI

extension DaemonTask {
  /// Runs the task in a new weftd and returns its output.
  @discardableResult
  func run(_ input: Input) throws(KubeError) -> Output {
    let line: Data = ((try? JSONCoding.compact(input)) ?? Data()) + [UInt8(ascii: "\n")]
    let (isSuccess, output) = try SystemCalls.run(["weftd", "--task", name], input: line)
    // Libraries may print warnings first.
    let lines: [Substring] = output.split(separator: "\n")
    guard isSuccess, let last: Substring = lines.last else {
      let cause: String = lines.isEmpty ? "it was ended" : lines.joined(separator: "; ")
      throw KubeError("weftd's task \(name) has failed: \(cause)")
    }
    do { return try JSONCoding.decode(Output.self, from: Data(last.utf8)) } catch {
      throw KubeError("cannot parse weftd's output: use weft-kube and weftd of one version")
    }
  }
}
