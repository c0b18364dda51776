// SPDX-License-Identifier: Apache-2.0

import Foundation
import HostNetwork

extension Room {
  /// By what other programs can name it.
  var path: String {
    "/proc/\(ProcessInfo.processInfo.processIdentifier)/fd/\(namespace.rawDescriptor)"
  }

  /// Runs a program inside, and gives what it has printed; throws that if it fails.
  ///
  /// The program ends with this process, however that ends.
  @discardableResult
  func output(of command: [String]) throws -> String {
    let process: ChildProcess = try ChildProcess(
      ["nsenter", "--net=\(path)", "setpriv", "--pdeathsig", "KILL"] + command)
    try? process.input.close()
    let text: String = String(decoding: process.output.readDataToEndOfFile(), as: UTF8.self)
    switch process.wait() {
    case 0: return text
    case 127: throw ScenarioError(.unavailable, "\(command[0]) is missing; install it")
    default: throw ScenarioError(.failed, "\(command.joined(separator: " ")): \(text)")
    }
  }

  /// Runs commands inside, whose words have blanks between them and none within.
  func run(_ lines: String...) throws {
    for line in lines { try output(of: line.split(separator: " ").map { String($0) }) }
  }
}
