// SPDX-License-Identifier: Apache-2.0

import Foundation
import HostNetwork

extension Room {
  /// By what other programs can name it.
  var path: String {
    "/proc/\(ProcessInfo.processInfo.processIdentifier)/fd/\(namespace.rawDescriptor)"
  }

  /// Runs a program inside, and gives what it has printed; throws that if it fails.
  @discardableResult
  func output(of command: [String]) throws -> String {
    let (process, pipe): (Process, Pipe) = (Process(), Pipe())
    let ended: DispatchSemaphore = DispatchSemaphore(value: 0)
    process.executableURL = URL(filePath: "/usr/bin/nsenter")
    process.arguments = ["--net=\(path)"] + command
    (process.standardOutput, process.standardError) = (pipe, pipe)
    process.standardInput = FileHandle.nullDevice
    process.terminationHandler = { _ in ended.signal() }
    try process.run()
    let text: String = String(
      decoding: pipe.fileHandleForReading.readDataToEndOfFile(), as: UTF8.self)
    ended.wait()
    switch process.terminationStatus {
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
