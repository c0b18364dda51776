// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import Sealing
import TestSupport
import Testing

@testable import Membership

@Suite struct FormatTests {
  /// The fingerprint of version 1 was taken with this seed.
  private static let recordedSeed: UInt64 = 1

  private let cluster: TestCluster
  private let token: Token

  init() throws {
    var cluster = try TestCluster(seed: Self.recordedSeed)
    token = cluster.invite()
    try cluster.join(token)
    cluster.remove(1)
    self.cluster = cluster
  }

  private func problem(_ text: some StringProtocol) -> String {
    do { return try Token(text: Array(text.utf8)).text == token.text ? "" : "misread" } catch {
      return error.description
    }
  }

  @Test func signaturesMatchRFC8032() {
    func bytes(_ text: String) -> [UInt8] {
      stride(from: 0, to: text.count, by: 2).compactMap {
        UInt8(text.dropFirst($0).prefix(2), radix: 16)
      }
    }
    let seed = bytes("9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60")
    let signature = bytes(
      "e5564300c360ac729086e2cc806e828a84877f1eb8e5d974d873e06522490155"
        + "5fb8821590a33bacc61e39701cf9b46bd25bf5f0595bbe24655141438e7a100b")
    #expect(SigningKey(seed: seed).signature(of: []) == signature)
  }

  @Test(arguments: ["\n", "\r\n", "\n> > ", "=\r\n", "-\n", "\u{200B}", "\u{A0}\n\t"])
  func aWrappedTokenIsRead(separator: String) {
    let text = token.text
    let lines = stride(from: 0, to: text.count, by: 7).map { text.dropFirst($0).prefix(7) }
    #expect(problem("Your weft token:\n\(lines.joined(separator: separator))\nRegards") == "")
  }

  @Test func caseAndEncodingDoNotMatter() throws {
    #expect(problem("\u{FEFF}“\(token.text.uppercased())”") == "")
    let wide: [UInt8] = [0xFF, 0xFE] + token.text.utf8.flatMap { byte -> [UInt8] in [byte, 0] }
    #expect(try Token(text: wide).settings == cluster.root.settings)
  }

  @Test func eachDefectIsNamed() {
    var cluster = cluster
    let text = token.text
    for length in 12..<text.count { #expect(problem(text.prefix(length)).contains("cut short")) }
    #expect(problem("\(text.prefix(50))zz\(text.dropFirst(52))").contains("damaged"))
    #expect(problem(text.dropFirst(20)).contains("begins with"))
    #expect(problem("\n").contains("empty"))
    #expect(problem(cluster.root.text).contains("is a root key"))
    #expect(problem(text.replacing("-1-", with: "-2-")).contains("newer"))
    let second = cluster.invite().text
    #expect(problem(text + "\n" + second).contains("2 tokens"))
  }

  @Test func aTokenCannotAddLinesToTheConfiguration() {
    var random = SeededGenerator(seed: testSeed())
    for value in ["1\n[api]", "1\u{2028}[api]"] {
      let settings = ClusterSettings(["mesh.port": value])
      let token = cluster.root.invite(Ticket.Terms(), settings: settings, random: &random)
      #expect(problem(token.text).contains("malformed"))
    }
  }

  @Test func aDamagedFileIsNotReadAsARosterWithoutItsRemoval() {
    let (file, keys) = (cluster.hosts[0].file, cluster.hosts[0].keys)
    for index in file.indices {
      var changed = file
      changed[index] ^= 4
      #expect(throws: MembershipError.self) { try Enrolment(file: changed, keys: keys) }
    }
  }

  /// These formats are stored and sent. A change needs a new version and a migration.
  @Test func version1IsUnchanged() throws {
    var random = SeededGenerator(seed: Self.recordedSeed)
    let texts = Array((cluster.root.text + token.text).utf8)
    let all = cluster.hosts[0].file + texts + HostKeys.generate(random: &random)
    #expect(fingerprint(of: all) == "f6f05db447089615")
    #expect(try RootKey(text: texts).text == cluster.root.text)
  }
}
