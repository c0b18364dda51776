// SPDX-License-Identifier: Apache-2.0

import DNS
import Inet
import Testing

@Suite struct ParsedResolvConfTests {
  private static let text = """
    # written by hand
    nameserver 192.0.2.1
    nameserver 192.0.2.2
    search example.org corp.example
    options ndots:1 timeout:2
    """

  private static let usual = ParsedResolvConf(Array(text.utf8))

  @Test func serversAreReadInTheirOrder() {
    #expect(Self.usual.servers.map(\.ipv4) == [address("192.0.2.1"), address("192.0.2.2")])
    #expect(Self.usual.searchDomains == ["example.org", "corp.example"])
    #expect(Self.usual.problems.isEmpty)
  }

  /// Variations in the encoding and formatting of resolv.conf.
  private static let savings: [(how: String, save: @Sendable (String) -> [UInt8])] = [
    ("Windows", { Array($0.replacing("\n", with: "\r\n").utf8) }),
    ("an old Mac", { Array($0.replacing("\n", with: "\r").utf8) }),
    ("a byte-order mark", { [0xEF, 0xBB, 0xBF] + Array($0.utf8) }),
    ("UTF-16", { [0xFF, 0xFE] + $0.utf16.flatMap { [UInt8($0 & 255), UInt8($0 >> 8)] } }),
    ("UTF-16 BE", { [0xFE, 0xFF] + $0.utf16.flatMap { [UInt8($0 >> 8), UInt8($0 & 255)] } }),
    ("tabs", { Array($0.replacing(" ", with: "\t ").utf8) }),
    ("blanks around", { Array($0.replacing("\n", with: "  \n  ").utf8) }),
    ("empty lines", { Array(($0.replacing("\n", with: "\n\n") + "\n\n").utf8) }),
    ("a comma", { Array($0.replacing("1\nnameserver", with: "1,").utf8) }),
    ("capitals", { Array($0.replacing("nameserver", with: "NameServer").utf8) }),
    ("comments behind", { Array($0.replacing("2.2\n", with: "2.2 ; old #1\n").utf8) }),
  ]

  @Test func fileMeansTheSameHoweverItIsSaved() {
    for (how, save) in Self.savings {
      #expect(ParsedResolvConf(save(Self.text)) == Self.usual, "\(how)")
    }
  }

  @Test func linesThatCannotBeUsedAreNamed() {
    let text = "nameserver fe80::1\n\nnameserver\nnameserver 192.0.2.1\nserver 192.0.2.2\n"
    let configuration = ParsedResolvConf(Array(text.utf8))
    #expect(configuration.servers.map(\.ipv4) == [address("192.0.2.1")])
    #expect(configuration.problems.map { $0.prefix(6) } == ["line 1", "line 3", "line 5"])
  }

  @Test func serversOfIPv6AreRead() {
    let text = """
      nameserver FD00:0:0:1:0:0:0:1 fe80::1%eth0 ::1 ::ffff:192.0.2.1 fd00::%eth0
      nameserver :: ff02::1 1::2::3 1:2:3:4:5:6:7 fe80::1% fd00::12345 :::
      """
    let configuration = ParsedResolvConf(Array(text.utf8))
    #expect(
      configuration.servers.map(\.description)
        == ["fd00:0:0:1::1", "fe80::1%eth0", "::1", "192.0.2.1", "fd00::"])
    #expect(configuration.problems.count == 7)
  }

  @Test func hostDoesNotAskItself() {
    #expect(
      Self.usual.servers(except: [address("192.0.2.1")]).map(\.ipv4) == [address("192.0.2.2")])
    let empty = ParsedResolvConf([])
    #expect(empty.servers(except: []).map(\.ipv4) == [address("127.0.0.1")])
    #expect(empty.servers(except: [address("127.0.0.1")]).isEmpty)
  }

  @Test func hostileFilesStaySmall() {
    let lines = (0..<10_000).map { "nameserver 192.0.\($0 / 250).\($0 % 250 + 1)\nnonsense\n" }
    let configuration = ParsedResolvConf(Array(lines.joined().utf8))
    #expect(configuration.servers.count == 8 && configuration.problems.count == 20)
  }
}
