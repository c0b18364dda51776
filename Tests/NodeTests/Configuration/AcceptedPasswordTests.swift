// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import Foundation
import Inet
import Sealing
import TestSupport
import Testing

@testable import Config
@testable import TOML

/// `mesh.accepted_password_files` and password rotation by reload.
@Suite struct AcceptedPasswordTests {
  /// A temporary directory with a configuration and password files.
  private struct Folder {
    let url: URL

    func path(_ name: String) -> String { url.appending(path: name).path }

    func write(_ name: String, _ text: String, mode: Int = 0o600) throws {
      try Data(text.utf8).write(to: url.appending(path: name))
      try FileManager.default.setAttributes(
        [.posixPermissions: mode], ofItemAtPath: path(name))
    }

    /// Loads a configuration with the given primary and accepted password files.
    func load(
      own: String?, accepted: [String], environment: [String: String] = [:]
    ) throws(ConfigurationErrors) -> Configuration {
      let mine = own.map { "password_file = \"\(path($0))\"\n" } ?? ""
      let others = accepted.map { "\"\(path($0))\"" }.joined(separator: ",\n")
      let text =
        "[underlay]\ninterface = \"eth0\"\n[mesh]\n\(mine)"
        + "accepted_password_files = [\n\(others)]\n"
      do { try write("x.toml", text) } catch { Issue.record(error) }
      let machine = MachineFacts(cores: [0], interfaces: ["eth0"])
      return try Configuration.load(
        path: path("x.toml"), against: machine, environment: environment)
    }

    /// Returns the line, key and message of each error that `load` reports.
    func mistakes(
      own: String?, accepted: [String], environment: [String: String] = [:]
    ) -> [String] {
      do throws(ConfigurationErrors) {
        _ = try load(own: own, accepted: accepted, environment: environment)
        return []
      } catch {
        return error.issues.map {
          "\($0.line ?? 0) \($0.key): \($0.message.replacing(url.path, with: ""))"
        }
      }
    }
  }

  private func withFolder(_ body: (Folder) throws -> Void) throws {
    // Keep the path short, because messages truncate long paths.
    let number = String(uniqueNumber(), radix: 36)
    let url = URL(filePath: "/tmp/weft-\(number)")
    try FileManager.default.createDirectory(at: url, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(at: url) }
    let directory = Folder(url: url)
    for name in ["one", "two", "three"] { try directory.write(name, "\(name)\n") }
    try body(directory)
  }

  private func password(_ text: String) -> Password { Password(Array(text.utf8)) }

  @Test func theyReachTheControlPlaneInTheirOrder() throws {
    try withFolder { directory in
      let loaded = try directory.load(own: "one", accepted: ["three", "two"])
      let options = try #require(loaded.meshOptions(hostName: "h"))
      #expect(options.password == password("one"))
      #expect(options.acceptedPasswords == [password("three"), password("two")])
      let other = try directory.load(
        own: nil, accepted: ["two"], environment: ["WEAVE_PASSWORD": "one"])
      #expect(other.meshOptions(hostName: "h")?.password == password("one"))
      #expect(other.meshOptions(hostName: "h")?.acceptedPasswords == [password("two")])
    }
  }

  @Test func eachIsCheckedLikeOurOwnAndAllMistakesAreTold() throws {
    try withFolder { directory in
      try directory.write("open", "x", mode: 0o640)
      try directory.write("empty", "\n")
      let found = directory.mistakes(own: "absent", accepted: ["open", "empty", "none"])
      let key = "mesh.accepted_password_files"
      #expect(found.count == 4, "\(found)")
      #expect(found.first == "4 mesh.password_file: \"/absent\" does not exist")
      #expect(found.dropFirst().first?.hasPrefix("6 \(key): \"/open\" is readable by") == true)
      #expect(
        found.suffix(2) == [
          "7 \(key): \"/empty\" is empty", "8 \(key): \"/none\" does not exist",
        ])
    }
  }

  @Test func ourOwnIsNoneOfTheOthers() throws {
    try withFolder { directory in
      let key = "mesh.accepted_password_files"
      #expect(
        directory.mistakes(own: "one", accepted: ["two", "one"]) == [
          "7 \(key): \"/one\" is mesh.password_file already"
        ])
      try directory.write("copy", "one\r\n")
      #expect(
        directory.mistakes(own: "one", accepted: ["copy"]) == [
          "6 \(key): \"/copy\" has the same password as our own"
        ])
      #expect(
        directory.mistakes(own: "two", accepted: ["one", "copy"]) == [
          "7 \(key): \"/copy\" has the same password as \"/one\""
        ])
      #expect(
        directory.mistakes(own: nil, accepted: ["one"], environment: ["WEFT_PASSWORD": "one"]) == [
          "5 \(key): \"/one\" has the same password as our own"
        ])
    }
  }

  @Test func withoutOneOfOurOwnThereIsNothingToAccept() throws {
    try withFolder { directory in
      #expect(
        directory.mistakes(own: nil, accepted: ["one"]) == [
          "4 mesh.accepted_password_files: this host has no password, so nothing is encrypted"
        ])
      #expect(directory.mistakes(own: nil, accepted: []).isEmpty)
    }
  }

  // MARK: Reloading

  @Test func aChangeFromHostToHostIsTakenOverInItsSteps() throws {
    try withFolder { directory in
      var running = try directory.load(own: "one", accepted: [])
      let steps: [(own: String, accepted: [String], taken: [String])] = [
        ("one", ["two"], ["mesh.accepted_password_files"]),
        ("two", ["one"], ["mesh.password_file", "mesh.accepted_password_files"]),
        ("two", [], ["mesh.accepted_password_files"]), ("two", [], []),
      ]
      for step in steps {
        let file = try directory.load(own: step.own, accepted: step.accepted)
        #expect(running.adopt(file) == ConfigurationChanges(taken: step.taken))
        let options = try #require(running.meshOptions(hostName: "h"))
        #expect(options.password == password(step.own))
        #expect(options.acceptedPasswords == step.accepted.map { password($0) })
      }
    }
  }

  @Test func otherContentsOfTheSameFilesAreAChange() throws {
    try withFolder { directory in
      var running = try directory.load(own: "one", accepted: ["two"])
      try directory.write("one", "another\n")
      #expect(
        running.adopt(try directory.load(own: "one", accepted: ["two"]))
          == ConfigurationChanges(taken: ["mesh.password_file"]))
      #expect(running.mesh.password == password("another"))
      try directory.write("two", "one more\n")
      #expect(
        running.adopt(try directory.load(own: "one", accepted: ["two"]))
          == ConfigurationChanges(taken: ["mesh.accepted_password_files"]))
      #expect(running.mesh.acceptedPasswords == [password("one more")])
      #expect(
        running.adopt(try directory.load(own: "one", accepted: ["two"])) == ConfigurationChanges())
    }
  }

  @Test func encryptionIsTurnedOnAndOffOnlyByARestart() throws {
    try withFolder { directory in
      let with = try directory.load(own: "one", accepted: ["two"])
      let without = try directory.load(own: nil, accepted: [])
      let keys = ["mesh.password_file", "mesh.accepted_password_files"]
      for (before, after) in [(with, without), (without, with)] {
        var running = before
        for _ in 0..<2 { #expect(running.adopt(after) == ConfigurationChanges(waiting: keys)) }
        #expect(running == before && running.mesh.password == before.mesh.password)
        #expect(running.mesh.acceptedPasswords == before.mesh.acceptedPasswords)
      }
      // Moving the password from a file to the environment needs no restart.
      var running = try directory.load(own: "one", accepted: [])
      let environment = ["WEFT_PASSWORD": "one"]
      let file = try directory.load(own: nil, accepted: [], environment: environment)
      #expect(running.adopt(file) == ConfigurationChanges(taken: ["mesh.password_file"]))
      #expect(running.mesh.password == password("one"))
    }
  }

  @Test func nothingThatIsToldHasThem() throws {
    try withFolder { directory in
      try directory.write("secret", "correct horse")
      try directory.write("again", "correct horse\n")
      let loaded = try directory.load(own: "secret", accepted: ["one"])
      var text = "\(loaded) \(String(describing: loaded.meshOptions(hostName: "h")))"
      dump(loaded, to: &text)
      text += directory.mistakes(own: "secret", accepted: ["again"]).joined()
      #expect(text.contains("has the same password as our own"))
      #expect(!text.contains("horse"))
    }
  }
}
