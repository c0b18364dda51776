// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Inet
import MeshAPI
import Testing

@testable import weft

@Suite struct LimitCommandTests {
  private func host(_ nickname: String, _ name: PeerName?, _ names: [String]) -> LimitedHostReport {
    let subnet = IPv4Prefix(IPv4Address(bits: 0x0A28_0000), clamping: 24)
    return LimitedHostReport(
      nickname: nickname, name: name, local: false,
      networks: names.map { .init(name: $0, subnet: subnet, block: subnet) })
  }

  private func networks(after words: String...) throws -> [String] {
    let hosts = [
      host("invited", nil, ["mail"]), host("vps", nil, ["old"]),
      host("vps", PeerName(bits: 1), ["shop", "web"]),
    ]
    return try LimitCommand.parse(words).request { hosts }.networks
  }

  @Test func resizingKeepsTheNetworks() throws {
    #expect(try networks(after: "VPS", "--addresses", "32") == ["shop", "web"])
    #expect(try networks(after: "invited", "--addresses", "32") == ["mail"])
  }

  @Test func everyOtherFormReplacesTheNetworks() throws {
    #expect(try networks(after: "vps") == [])
    #expect(try networks(after: "vps", "--network", "web", "--addresses", "32") == ["web"])
  }
}
