// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import Foundation
import Testing

@testable import Node

@Suite struct PackagedFileTests {
  /// Without its other comments, the file of the packages up to 0.7.0.
  private static let earlier = """
    # The configuration of weftd; 'man weft.toml' lists every key.
    [mesh]
    [attachments]
    on_stop = "keep"
    """

  private static func current() throws -> String {
    let path = URL(filePath: #filePath).appending(path: "../../../packaging/weft.toml").standardized
    return try String(contentsOf: path, encoding: .utf8)
  }

  /// Returns the problems of a daemon with these files, or throws as its start would.
  private func start(_ text: String, folder: String = "") async throws -> [Problem] {
    let directory = NSTemporaryDirectory() + "weft-packaged-\(UUID())"
    let path = "\(directory)/weft.toml"
    try FileManager.default.createDirectory(
      atPath: "\(directory)/weft.d", withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(atPath: directory) }
    try text.write(toFile: path, atomically: false, encoding: .utf8)
    try folder.write(toFile: "\(directory)/weft.d/own.toml", atomically: false, encoding: .utf8)
    let file = try Configuration.load(path: path)
    try ClosedMeshGuard(configurationPath: path, storePath: "\(directory)/weft.db").check(file)
    return await ConfigurationDriftMonitor(running: file, clock: { .now }) { file }.current()
  }

  @Test(arguments: ["", "mesh.peers = ['192.0.2.1']"])
  func aNewInstallationOpensNothing(folder: String) async throws {
    let text = try Self.current()
    let error = await #expect(throws: DaemonError.self) { try await start(text, folder: folder) }
    #expect(error?.code == .configuration)
    #expect(error?.description.contains("run 'weft init' or 'weft join'") == true)
  }

  @Test(arguments: ["mesh.token_file = '/token'", "mesh.accept_open_peers = true"])
  func aChoiceInTheFolderSuffices(folder: String) async throws {
    for text in [try Self.current(), Self.earlier] {
      let problems = try await start(text, folder: folder)
      #expect(!problems.contains { $0.message.contains("any host") })
    }
  }

  @Test func anEarlierFileGoesOnWithAProblem() async throws {
    let problems = try await start(Self.earlier)
    #expect(problems.map(\.code) == [.meshOpen])
    #expect(try await start("[mesh]").isEmpty)
  }

  @Test func aPurgeRemovesTheTokenAndKeepsTheRootKey() throws {
    let root = NSTemporaryDirectory() + "weft-purge-\(UUID())"
    let folder = "\(root)/etc/weft"
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(atPath: root) }
    for name in ["weft.toml", "token", "root.key"] {
      try "text".write(toFile: "\(folder)/\(name)", atomically: false, encoding: .utf8)
    }
    let script = URL(filePath: #filePath).appending(path: "../../../packaging/debian/postrm")
    let process = Process()
    process.executableURL = URL(filePath: "/bin/sh")
    process.arguments = [script.standardized.path, "purge"]
    process.environment = ["DPKG_ROOT": root, "PATH": "/usr/bin:/bin"]
    process.standardError = FileHandle.nullDevice
    try process.run()
    process.waitUntilExit()
    #expect(try FileManager.default.contentsOfDirectory(atPath: folder) == ["root.key"])
  }
}
