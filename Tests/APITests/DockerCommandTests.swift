// SPDX-License-Identifier: Apache-2.0

import APICore
import Foundation
import Testing

@testable import weft

/// Tests how `weft` edits Docker's configuration. `Tests/Clients/docker` uses a real Docker.
@Suite final class DockerCommandTests {
  private let directory = FileManager.default.temporaryDirectory.appending(path: "weft-\(UUID())")
    .path

  init() throws {
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: false)
  }

  deinit { try? FileManager.default.removeItem(atPath: directory) }

  private func file(_ name: String, _ text: String) throws -> String {
    try Data(text.utf8).write(to: URL(filePath: "\(directory)/\(name)"))
    return "\(directory)/\(name)"
  }

  @Test(arguments: ["WEAVE_CIDR=", "OTHER=1"])
  func onlyBundleThatAsksGetsTheHook(variable: String) async throws {
    let path = try file(
      "config.json", #"{"process":{"env":["\#(variable)"],"limit":18446744073709551615,"a":0.5}}"#)
    let before = try JSONValue(file: path)
    let outcome = try await CommandTests.run([
      "runtime", "/s", "echo", "create", "--bundle", directory,
    ])
    #expect(outcome.output == "create --bundle \(directory)\n")
    let after = try JSONValue(file: path)
    #expect(after["hooks"]["createRuntime"].elements.count == (variable == "OTHER=1" ? 0 : 1))
    #expect(after["process"] == before["process"])
    #expect(try String(contentsOfFile: path, encoding: .utf8).contains("18446744073709551615"))
  }

  @Test func otherSettingsAndRuntimesStay() async throws {
    let path = try file(
      "daemon.json",
      "\u{FEFF}{\r\n" + #""mtu":1400,"default-runtime":"gpu","runtimes":{"gpu":{"path":"g"}}}"#)
    try await RunningServer.run(FakeControlService(), at: "\(directory)/s") { server in
      for expected in ["is changed", "needs no change"] {
        let outcome = try await CommandTests.run(
          ["env", "--install", "--settings", path], socket: server.path)
        #expect(outcome.output.contains(expected), "\(outcome)")
      }
    }
    let installed = try JSONValue(file: path)
    #expect(installed["runtimes"]["weft"]["runtimeArgs"].elements.last == .text("g"))
    _ = try await CommandTests.run(["env", "--uninstall", "--settings", path])
    let removed = try JSONValue(file: path)
    #expect(removed["default-runtime"] == .text("gpu") && removed["mtu"] == .integer(1400))
    #expect(removed["runtimes"]["weft"]["path"] == .text("g"))
  }

  @Test func whatWasChangedSinceTheInstallationStays() async throws {
    let path = try file(
      "daemon.json",
      #"{"dns":["10.32.0.1","192.0.2.53"],"default-runtime":"gpu","#
        + #""runtimes":{"weft":{"path":"w","runtimeArgs":["runtime","/s","runc"]}}}"#)
    _ = try file("daemon.json.by-weft", #"{"dns":"10.32.0.1"}"#)
    _ = try await CommandTests.run(["env", "--uninstall", "--settings", path])
    let removed = try JSONValue(file: path)
    #expect(removed["dns"] == .list([.text("192.0.2.53")]))
    #expect(removed["default-runtime"] == .text("gpu"))
    #expect(removed["runtimes"]["weft"]["path"] == .text("runc"))
  }

  @Test func settingsThatCannotBeReadAreLeftAlone() async throws {
    let path = try file("daemon.json", "{“mtu”: 1}")
    let outcome = try await CommandTests.run(["env", "--uninstall", "--settings", path])
    #expect(outcome.code == 1 && outcome.errors.contains("typographic quotes"))
    #expect(try String(contentsOfFile: path, encoding: .utf8) == "{“mtu”: 1}")
  }

  @Test func flagsThatWouldKeepDockerFromStartingAreNamed() {
    let after = JSONValue.object(["dns": .list([]), "default-runtime": .text("weft")])
    func blockers(_ line: String) -> [String] {
      let words = line.split(separator: " ").map(String.init)
      return DockerConfigConflictCheck(
        settings: "/etc/docker/daemon.json", after: after, commands: [("it", words)]
      ).blockers
    }
    #expect(blockers("dockerd -H fd:// --dns-search a --add-runtime a=b").isEmpty)
    #expect(blockers("dockerd --dns 192.0.2.53 --default-runtime=gpu").count == 2)
    #expect(
      blockers("dockerd --config-file=/d.json").first?.hasSuffix("--settings /d.json") == true)
  }

  @Test(arguments: [("env", 0), ("config", 0), ("setup", 0), ("run", 1), ("launch-proxy", 1)])
  func commandsOfWeaveHarmNoScript(command: String, code: Int) async throws {
    let outcome = try await CommandTests.run([command])
    #expect(outcome.code == code && !(outcome.output + outcome.errors).isEmpty)
    #expect(outcome.output.split(separator: "\n").allSatisfy { $0.contains("weft-docker.sock") })
  }
}
