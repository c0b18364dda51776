// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import ContainerRuntimeAPI
import FoundationEssentials
import Inet
import Testing

/// Text from users in the files that Weft writes.
@Suite struct GeneratedTextTests {
  private let hostile = "a\u{1B}[2J\u{7F}\u{9B}\u{202E}\u{E0001}\"\\\nb"

  private func isPrintable(_ bytes: some Sequence<UInt8>) -> Bool {
    bytes.allSatisfy { 0x20..<0x7F ~= $0 }
  }

  @Test func jsonHasNoControlsAndKeepsItsValue() throws {
    for data in [try JSONCoding.printable(hostile), Data(try JSONCoding.pretty(hostile).utf8)] {
      #expect(isPrintable(data))
      #expect(try JSONCoding.decode(String.self, from: data) == hostile)
    }
  }

  @Test func tomlHasNoControlsAndKeepsItsValue() throws {
    #expect(isPrintable(TOMLString.quoted(hostile).utf8))
    let path = "/ä\u{202E}\u{E0001}\"\\.db"
    let text = "[mesh]\n[store]\npath = \(TOMLString.quoted(path))"
    #expect(try Configuration.parse(text: text, file: "weft.toml").storePath == path)
  }

  @Test func hostnameAddsNoLineToAHostsFile() {
    let file = DockerHostsFile(path: "", hostname: hostile, domain: nil)
    let text = file.text("", [IPv4Address(bits: 0x0A20_0001)])
    #expect(isPrintable(text.utf8.dropFirst("10.32.0.1\t".count).dropLast()))
  }
}
