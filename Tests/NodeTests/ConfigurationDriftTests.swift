// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import Foundation
import HostAPI
import Logging
import Synchronization
import TOML
import Testing

@testable import Node

@Suite struct ConfigurationDriftTests {
  /// A directory with a configuration file and a password file.
  private final class Host: Sendable {
    let directory: String = NSTemporaryDirectory() + "weft-drift-\(UUID())"
    let readCount = Mutex<Int>(0)
    let now = Mutex<ContinuousClock.Instant>(.now)
    var path: String { "\(directory)/weft.toml" }

    init(_ mesh: String = "") throws {
      try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
      try write(password: "first secret")
      try write(mesh)
    }

    deinit { try? FileManager.default.removeItem(atPath: directory) }

    /// `mesh` begins at line 3.
    func write(_ mesh: String) throws {
      try "[mesh]\npassword_file = \"\(directory)/password\"\n\(mesh)\n"
        .write(toFile: path, atomically: true, encoding: .utf8)
    }

    func write(password: String, to name: String = "password") throws {
      let path: String = "\(directory)/\(name)"
      try password.write(toFile: path, atomically: true, encoding: .utf8)
      try FileManager.default.setAttributes([.posixPermissions: 0o600], ofItemAtPath: path)
    }

    func read() throws(DaemonError) -> Configuration {
      readCount.withLock { $0 += 1 }
      let machine = MachineFacts(cores: [0], interfaces: [])
      do { return try Configuration.load(path: path, against: machine, waits: true) } catch {
        throw DaemonError(invalid: error)
      }
    }

    func monitor(isFallback: Bool = false) throws -> ConfigurationDriftMonitor {
      ConfigurationDriftMonitor(
        running: try read(), isFallback: isFallback, clock: { self.now.withLock { $0 } },
        read: { () throws(DaemonError) in try self.read() })
    }
  }

  @Test func aKeyThatAReloadCannotApplyIsNamedUntilItIsPutBack() async throws {
    let trusted: String = "trusted_subnets = [\"192.0.2.0/24\"]\n"
    let host = try Host(trusted)
    var running = try host.read()
    let monitor = try host.monitor()
    #expect(await monitor.current().isEmpty)
    try host.write("rekey_seconds = 600")
    #expect(await monitor.current().map(\.code) == [.restartNeeded, .reloadNeeded])
    await ConfigurationReloader(
      logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() },
      threshold: LogThreshold(.info), read: { (_) throws(DaemonError) in try host.read() },
      apply: { _ in }, drift: monitor
    ).reload(&running)
    let problems: [Problem] = await monitor.current()
    #expect(problems.map(\.code) == [.restartNeeded])
    #expect("\(problems)".contains("changes to mesh.trusted_subnets in \(host.path)"))
    #expect("\(problems)".contains("to keep containers attached"))
    try host.write(trusted + "rekey_seconds = 600")
    #expect(await monitor.current().isEmpty)
  }

  @Test func aChangedRangeIsNotAnsweredWithARestart() async throws {
    let host = try Host()
    let running: Configuration = try host.read()
    let monitor = try host.monitor()
    try host.write("[ipam]\nrange = '10.64.0.0/12'")
    let report = ReloadReport(from: running, to: try host.read(), hostName: "a", obstacle: "x")
    let problems: [Problem] = await monitor.current()
    #expect(report.errors.count == 1 && problems.count == 1)
    for message in report.errors + problems.map(\.message) {
      #expect(message.contains("docs/how-to/range.md") && !message.contains("restart weftd"))
    }
  }

  @Test(arguments: [
    ("rekey_second = 600", "line 3 (mesh.rekey_second)"), ("hunter2", "line 3;"),
    ("rekey_seconds = \"hunter2\"", "line 3 (mesh.rekey_seconds)"),
  ])
  func anInvalidFileIsReportedWithoutItsValues(line: String, place: String) async throws {
    let host = try Host()
    let monitor = try host.monitor()
    try host.write(line)
    let problems: [Problem] = await monitor.current()
    #expect(problems.map(\.code) == [.configurationInvalid])
    #expect("\(problems)".contains(place) && !"\(problems)".contains("hunter2"))
    try host.write("# corrected")
    #expect(await monitor.current().isEmpty)
  }

  @Test func aFallbackIsReportedUntilTheFilesAreValid() async throws {
    let host = try Host()
    let monitor = try host.monitor(isFallback: true)
    try host.write("=")
    #expect(await monitor.current().map(\.code) == [.configurationInvalid, .configurationFallback])
    try host.write("")
    #expect(await monitor.current().isEmpty)
    try host.write("=")
    #expect(await monitor.current().map(\.code) == [.configurationInvalid])
  }

  @Test func aPolicyThatAdmitsAllByOmissionIsReportedWhileItIsInEffect() async throws {
    let host = try Host()
    try FileManager.default.createDirectory(
      atPath: "\(host.directory)/weft.d", withIntermediateDirectories: false)
    let policy: String = "metadata: {name: db}\nspec:\n  ingress:\n  - from:"
    try host.write(password: policy, to: "weft.d/db.yaml")
    let monitor = try host.monitor()
    #expect(await monitor.current().map(\.code) == [.configurationWarning])
    try host.write(password: policy + " [{podSelector: {}}]", to: "weft.d/db.yaml")
    #expect(await monitor.current().map(\.code) == [.reloadNeeded, .configurationWarning])
    await monitor.record(try host.read())
    #expect(await monitor.current().isEmpty)
  }

  @Test func aDeletedFileIsReported() async throws {
    let host = try Host()
    let monitor = try host.monitor()
    try FileManager.default.removeItem(atPath: host.path)
    #expect(await monitor.current().first?.message.contains("does not exist") == true)
  }

  @Test func aFileInTheFolderIsNoticed() async throws {
    let host = try Host()
    let monitor = try host.monitor()
    #expect(await monitor.current().isEmpty)
    try FileManager.default.createDirectory(
      atPath: "\(host.directory)/weft.d", withIntermediateDirectories: false)
    try host.write(password: "\nlog_levl = 'info'", to: "weft.d/log.toml")
    #expect(await monitor.current().first?.message.contains("weft.d/log.toml:2") == true)
  }

  @Test(arguments: ["host.key", "membership"])
  func aDeletedKeyIsReported(name: String) async throws {
    let host = try Host()
    try host.write("keys_directory = '\(host.directory)'")
    for file in ["host.key", "membership"] { try host.write(password: "x", to: file) }
    let monitor = try host.monitor()
    #expect(await monitor.current().isEmpty)
    try FileManager.default.removeItem(atPath: "\(host.directory)/\(name)")
    #expect(await monitor.current().first?.message.contains("\(name) is missing") == true)
  }

  @Test func aChangedPasswordIsNamedByItsKey() async throws {
    let host = try Host()
    let monitor = try host.monitor()
    #expect(await monitor.current().isEmpty)
    try host.write(password: "second secret")
    let problems: [Problem] = await monitor.current()
    #expect(problems.map(\.code) == [.reloadNeeded])
    #expect("\(problems)".contains("mesh.password_file") && !"\(problems)".contains("secret"))
  }

  @Test func anUnchangedFileIsValidatedAgainOnlyWhileItHasAProblem() async throws {
    let host = try Host()
    let monitor = try host.monitor()
    for _ in 0..<3 {
      _ = await monitor.current()
      host.now.withLock { $0 += .seconds(60) }
    }
    #expect(host.readCount.withLock { $0 } == 2)
    try host.write("accepted_password_files = [\"\(host.directory)/next\"]")
    #expect(await monitor.current().map(\.code) == [.configurationInvalid])
    try host.write(password: "second secret", to: "next")
    host.now.withLock { $0 += .seconds(5) }
    #expect(await monitor.current().map(\.code) == [.reloadNeeded])
  }
}
