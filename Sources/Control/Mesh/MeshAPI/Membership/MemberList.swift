// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
package import Inet

/// The contents of `mesh.members_file`, with a line for each host:
///
///     PEER-NAME PUBLIC-KEY NICKNAME [pending]
package struct MemberList: Equatable, Sendable {
  package struct Member: Equatable, Sendable {
    /// The X25519 key of the host's handshakes.
    package var key: [UInt8]
    package var nickname: String
    /// Whether the host may still run without its key.
    package var isPending: Bool

    package init(key: [UInt8], nickname: String, isPending: Bool) {
      self.key = key
      self.nickname = nickname
      self.isPending = isPending
    }
  }

  package struct ParseError: Error, Equatable {
    package let line: Int
    package let message: String
  }

  package var members: [PeerName: Member] = [:]

  package init() {}

  /// Ignores empty lines, and comments from `#`. Errors quote nothing, since the file may be a
  /// private key by mistake.
  package init(text: String) throws(ParseError) {
    let lines: [Substring] = text.split(
      omittingEmptySubsequences: false, whereSeparator: \.isNewline)
    for (number, line) in zip(1..., lines) {
      let words: [String] = line.prefix { $0 != "#" }
        .split { $0.isWhitespace || $0 == "\u{FEFF}" }.map(String.init)
      if words.isEmpty { continue }
      guard words.count == 3 || words.count == 4 && words[3] == "pending" else {
        throw ParseError(line: number, message: "is not PEER-NAME PUBLIC-KEY NICKNAME [pending]")
      }
      guard let name = PeerName(words[0]), name != .unknown else {
        throw ParseError(line: number, message: "has no peer name like 02:00:00:00:00:0a")
      }
      guard let key: [UInt8] = KeyText.decode(words[1]) else {
        throw ParseError(line: number, message: "has no key of 32 bytes in base 64")
      }
      let member = Member(key: key, nickname: words[2], isPending: words.count == 4)
      guard members.updateValue(member, forKey: name) == nil else {
        throw ParseError(line: number, message: "repeats the peer name \(name)")
      }
    }
  }

  package var text: String {
    members.sorted { $0.key < $1.key }.map { name, member in
      "\(name) \(KeyText.encode(member.key)) \(member.nickname)"
        + (member.isPending ? " pending\n" : "\n")
    }.joined()
  }
}

/// The text form of an X25519 key, which is also WireGuard's.
package enum KeyText {
  package static func encode(_ key: [UInt8]) -> String { Data(key).base64EncodedString() }

  /// Ignores surrounding whitespace and a byte order mark.
  package static func decode(_ text: some StringProtocol) -> [UInt8]? {
    let digits = String(text.filter { !$0.isWhitespace && $0 != "\u{FEFF}" })
    return Data(base64Encoded: digits).flatMap { $0.count == 32 ? Array($0) : nil }
  }
}
