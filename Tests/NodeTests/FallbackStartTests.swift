// SPDX-License-Identifier: Apache-2.0

import Config
import Foundation
import HostAPI
import Logging
import TOML
import TestSupport
import Testing

@testable import Node

@Suite final class FallbackStartTests {
  private let root: String = NSTemporaryDirectory() + "weft-fallback-\(UUID())"
  private var copyPath: String { "\(root)/state/copy.json" }
  private var mesh: String { "[mesh]\npassword_file = '\(root)/password'\n" }

  init() throws {
    try write("first secret", to: "password")
    try write(mesh, to: "weft.toml")
    try write("\n[[service]]\nname = 'web'\nport = 80", to: "weft.d/web.toml")
  }

  deinit { try? FileManager.default.removeItem(atPath: root) }

  private func write(_ text: String, to name: String) throws {
    let path: String = "\(root)/\(name)"
    let manager: FileManager = .default
    try manager.createDirectory(atPath: "\(root)/weft.d", withIntermediateDirectories: true)
    try text.write(toFile: path, atomically: true, encoding: .utf8)
    try manager.setAttributes([.posixPermissions: 0o600], ofItemAtPath: path)
  }

  private func load(_ copy: ConfigurationCopy? = nil) throws(DaemonError) -> Configuration {
    let machine = MachineFacts(cores: [0], interfaces: [])
    do {
      return try Configuration.load(path: "\(root)/weft.toml", copy: copy, against: machine)
    } catch {
      throw DaemonError(invalid: error)
    }
  }

  private var keeper: LastValidFilesKeeper {
    LastValidFilesKeeper(
      path: copyPath, logger: Logger(label: "") { _ in SwiftLogNoOpLogHandler() })
  }

  /// Waits for the copy, as `record` gives up on a slow disk.
  private func record(_ running: Configuration) throws {
    keeper.record(running)
    try #require(becomesTrue { LastValidFiles.read(copyPath) != nil })
  }

  private func start() throws(DaemonError) -> FallbackStart {
    try FallbackStart(
      copy: LastValidFiles.read(copyPath).flatMap(ConfigurationCopy.init), read: load)
  }

  private var exitCode: ExitCode? {
    do { _ = try start() } catch { return error.code }
    return nil
  }

  @Test(arguments: [
    ("[[service]]\nname = 'w", "weft.d/web.toml"), ("", "weft.d/db.yaml"),
    ("workers.cores = [900]", "weft.d/cores.toml"), ("[mesh", "weft.toml"),
  ])
  func invalidFilesGiveWayToTheCopy(text: String, name: String) throws {
    let running: Configuration = try load()
    try record(running)
    #expect(try start().refusal == nil)
    try write(text, to: name)
    let started: FallbackStart = try start()
    #expect(started.refusal != nil && started.configuration == running)
    #expect(started.configuration.declarations.map(\.place) == ["\(root)/weft.d/web.toml:2"])
  }

  @Test func anEmptiedMainFileGivesWayToTheCopy() throws {
    try FileManager.default.removeItem(atPath: "\(root)/weft.d")
    try record(try load())
    try write("\n", to: "weft.toml")
    #expect(try start().configuration.hasMesh)
  }

  @Test func theCopyHasWhatAReloadAppliedAndNothingThatWaitsForARestart() throws {
    var running: Configuration = try load()
    try write(
      mesh + "rekey_seconds = 600\ntrusted_subnets = ['192.0.2.0/24']\n[docker]\n", to: "weft.toml")
    try write("metadata: {name: db}\nspec: {podSelector: {}}", to: "weft.d/db.yaml")
    running.adopt(try load())
    try record(running)
    try write("=", to: "weft.toml")
    let started: Configuration = try start().configuration
    #expect(started.mesh.trustedSubnets.isEmpty && started.docker.ifPresent == nil)
    #expect(started.mesh.rekeySeconds == 600)
    #expect(started.declarations.map(\.subject.kind) == ["policy", "service"])
  }

  @Test func secretsAreReadAnewAndWaitedFor() throws {
    let running: Configuration = try load()
    try record(running)
    #expect(try !String(contentsOfFile: copyPath, encoding: .utf8).contains("first secret"))
    try write("=", to: "weft.toml")
    try write("second secret", to: "password")
    let password = try start().configuration.mesh.password
    #expect(password != nil && password != running.mesh.password)
    try FileManager.default.removeItem(atPath: "\(root)/password")
    #expect(exitCode == .temporary)
  }

  @Test func withoutACopyOfThisMachineInvalidFilesAreRefused() throws {
    try record(try load())
    let own: LastValidFiles = try #require(LastValidFiles.read(copyPath))
    try write("=", to: "weft.toml")
    let foreign = LastValidFiles(settings: own.settings, files: own.files, machine: "another")
    for bytes in [try JSONEncoder().encode(foreign), Data("{".utf8)] {
      try bytes.write(to: URL(filePath: copyPath))
      #expect(exitCode == .configuration)
    }
  }

  @Test func theSettingsOfEveryExampleAreReadBackAlike() throws {
    let folder: String = repository.appending(path: "configs").path
    let names: [String] = try FileManager.default.contentsOfDirectory(atPath: folder)
    for name in names.filter({ $0.hasSuffix(".toml") }) + ["fleet/weft.toml"] {
      let path: String = "\(folder)/\(name)"
      let running: Configuration = try Configuration.load(path: path)
      let copy = ConfigurationCopy(
        settings: running.settingsText, files: ConfigurationFiles(path: path))
      #expect(try Configuration.load(path: path, copy: copy) == running, "\(name)")
    }
  }
}
