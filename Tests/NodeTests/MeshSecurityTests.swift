// SPDX-License-Identifier: Apache-2.0

import Config
import Inet
import Sealing
import Testing

@testable import Node

@Suite struct MeshSecurityTests {
  private static let keys = "keys_directory = '/k'"

  private func file(_ lines: String = "", password: String? = nil) throws -> Configuration {
    var file = try Configuration.parse(text: "[mesh]\n\(lines)", file: "weft.toml")
    file.mesh.password = password.map { Password(Array($0.utf8)) }
    return file
  }

  private func warns(_ file: Configuration, at address: String = "203.0.113.1") throws -> Bool {
    !MeshSecurityCheck.findings(file, addresses: [try #require(UnderlayAddress(address))]).isEmpty
  }

  @Test func onlyGuessablePasswordsAreReported() throws {
    for weak in [
      "x", "password", "Summer2026!", "abcdefghijklmnopqrstuvwxyz",
      "hahahahahahahahahahahahahahaha",
    ] {
      #expect(try warns(file(password: weak)), "\(weak)")
    }
    for strong in ["9f86d081884c7d659a2feaa0c55ad015", "n4bQgYhMfWWaL+qgxVrQFQ=="] {
      #expect(try !warns(file(password: strong)), "\(strong)")
    }
  }

  @Test func anOpenMeshIsReportedWhereItIsPublic() throws {
    #expect(try warns(file()))
    #expect(try warns(file("peers = ['203.0.113.2']"), at: "10.0.0.1"))
    #expect(try warns(file("\(Self.keys)\naccept_open_peers = true")))
    #expect(try !warns(file(), at: "192.168.0.1"))
    #expect(try !warns(file("listen = '10.0.0.1'")))
    #expect(try !warns(file(Self.keys)))
  }

  @Test func aReloadMigratesToKeysButNeverOpensTheMesh() throws {
    let (open, password) = (try file(), try file(password: "x"))
    let (both, keys) = (try file(Self.keys, password: "x"), try file(Self.keys))
    for var running in [password, both, keys] {
      for wanted in [open, keys, open] {
        running.adopt(wanted)
        #expect(running.mesh.isEncrypted)
      }
    }
    var running = password
    for step in [both, password, both, keys] {
      let changes = running.adopt(step)
      #expect(changes.waiting.isEmpty && changes.taken.count == 1)
    }
    #expect(running.mesh.requiresKeys)
  }
}
