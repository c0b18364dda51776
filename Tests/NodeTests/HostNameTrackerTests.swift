// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import Foundation
import Logging
import Synchronization
import Testing

@testable import Node

@Suite final class HostNameTrackerTests: Sendable {
  private let root: String = NSTemporaryDirectory() + "weft-host-name-\(UUID())"
  private let kernelName = Mutex<String>("localhost")

  deinit { try? FileManager.default.removeItem(atPath: root) }

  private func configuration(_ mesh: String = "") throws -> Configuration {
    let text: String = """
      store.path = '\(root)/weft.db'
      network = [{name='edge', hosts='edge-*'}, {name='local', hosts='localhost'}]
      [mesh]
      \(mesh)
      """
    return try Configuration.parse(text: text, file: "x.toml")
  }

  private func tracker(_ running: Configuration, as name: String) -> HostNameTracker {
    rename(name)
    return HostNameTracker(running) { self.kernelName.withLock { $0 } }
  }

  private func rename(_ name: String) { kernelName.withLock { $0 = name } }

  @Test(arguments: ["localhost", "debian"])
  func aLateNameAppliesByItself(first: String) throws {
    let running: Configuration = try configuration()
    var names: HostNameTracker = tracker(running, as: first)
    #expect(names.follow(running) == nil)
    rename("edge-1")
    let followed: Configuration? = names.follow(running)
    let renamed: Configuration = try #require(followed)
    #expect(renamed.declarations(on: first).map(\.subject.name) == ["edge"])
    #expect(names.follow(renamed) == nil)
    #expect(names.problems(of: renamed).map(\.code) == [.restartNeeded])
  }

  @Test func aNameThatEndsDeclarationsWaitsForAReload() throws {
    let running: Configuration = try configuration()
    var names: HostNameTracker = tracker(running, as: "edge-1")
    rename("localhost")
    #expect(names.follow(running) == nil && names.problems(of: running).isEmpty)
    rename("core")
    #expect(names.follow(running) == nil)
    #expect(names.problems(of: running).map(\.code) == [.reloadNeeded])
    #expect(names.changedName(for: running, running: running) == "core")
  }

  @Test func aBootAsLocalhostGoesOnWithTheLastName() throws {
    let running: Configuration = try configuration()
    let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
    tracker(running, as: "edge-1").record(running, logger: logger)
    #expect(tracker(running, as: "localhost").nameAtStart == "edge-1")
    #expect(tracker(running, as: "core").nameAtStart == "core")
  }

  @Test func aNicknameIgnoresTheHostName() throws {
    let running: Configuration = try configuration("nickname = 'core'")
    var names: HostNameTracker = tracker(running, as: "localhost")
    rename("edge-1")
    #expect(names.follow(running) == nil && names.problems(of: running).isEmpty)
    #expect(names.changedName(for: running, running: running) == nil)
  }
}
