// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet

/// The TCP connection of a remote login, such as SSH.
struct LoginSession: Hashable, Sendable {
  enum Address: Hashable, Sendable {
    case four(IPv4Address)
    /// As 32 hexadecimal digits in lower case, which is how `/proc/net/if_inet6` has it.
    case six(String)

    var isLoopback: Bool {
      switch self {
      case .four(let address): address.bits >> 24 == 127
      case .six(let digits): UInt128(digits, radix: 16) == 1
      }
    }
  }

  let local: Address
  let remote: Address

  /// Finds all SSH sessions and the connections of this process's ancestors, even under `sudo` or
  /// `tmux`.
  static func all() -> Set<LoginSession> {
    var (sessions, sockets): (Set<LoginSession>, Set<Substring>) = ([], [])
    var process: String = "self"
    for _ in 0..<256 where process != "0" {
      let directory: String = "/proc/\(process)"
      for variable in text(of: directory + "/environ").split(separator: "\0") {
        // A loopback address would match in every namespace.
        if let found = LoginSession(variable: variable), !found.local.isLoopback {
          sessions.insert(found)
        }
      }
      sockets.formUnion(Self.sockets(in: directory))
      process = String(
        text(of: directory + "/status").firstMatch(of: /\nPPid:\t([0-9]+)/)?.1 ?? "0")
    }
    // Also find sessions on ports other than 22 that are not ancestors, as with tmux.
    for name in (try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? []
    where Int(name) != nil && text(of: "/proc/\(name)/comm").starts(with: /sshd|dropbear/) {
      sockets.formUnion(Self.sockets(in: "/proc/\(name)"))
    }
    let table: String = ["tcp", "tcp6"].map { text(of: "/proc/thread-self/net/\($0)") }.joined()
    return sessions.union(established(in: table, owned: sockets))
  }

  /// Returns a process's socket inodes, given its `/proc` directory.
  private static func sockets(in directory: String) -> [Substring] {
    ((try? FileManager.default.contentsOfDirectory(atPath: directory + "/fd")) ?? []).compactMap {
      (try? FileManager.default.destinationOfSymbolicLink(atPath: "\(directory)/fd/\($0)"))?
        .wholeMatch(of: /socket:\[([0-9]+)\]/)?.1
    }
  }

  /// Parses `/proc/net/tcp` for established connections on port 22 or with one of `inodes`.
  static func established(in table: String, owned inodes: Set<Substring>) -> [LoginSession] {
    table.split(separator: "\n").compactMap { line in
      let fields: [Substring] = line.split(separator: " ")
      guard fields.count > 9, fields[3] == "01",
        fields[1].hasSuffix(":0016") || inodes.contains(fields[9]),
        let local = Address(ofTable: fields[1]), let remote = Address(ofTable: fields[2])
      else { return nil }
      return LoginSession(local: local, remote: remote)
    }
  }

  /// Reads a `/proc` file, returning an empty string on failure.
  static func text(of path: String) -> String {
    String(
      decoding: (try? FileHandle(forReadingAtPath: path)?.readToEnd()) ?? Data(), as: UTF8.self)
  }
}

extension LoginSession {
  /// Parses `SSH_CONNECTION=CLIENT PORT SERVER PORT`. Returns nil for other variables.
  init?(variable: Substring) {
    let words: [Substring] = variable.split { $0 == " " || $0 == "=" }
    guard words.count == 5, words[0] == "SSH_CONNECTION", let remote = Address(words[1]),
      let local = Address(words[3])
    else { return nil }
    self.init(local: local, remote: remote)
  }
}

extension LoginSession.Address: CustomStringConvertible {
  /// Parses a textual IP address, ignoring any zone.
  init?(_ text: Substring) {
    let plain: Substring = text.prefix { $0 != "%" }
    if let address = plain.split(separator: ":").last.flatMap({ IPv4Address(String($0)) }) {
      self = .four(address)
      return
    }
    let halves: [[Substring]] = plain.split(separator: "::", omittingEmptySubsequences: false)
      .map { $0.split(separator: ":") }
    let missing: Int = 8 - halves.joined().count
    guard halves.count == 2 ? missing > 0 : halves.count == 1 && missing == 0 else { return nil }
    let groups: [UInt16] = halves.joined(separator: Array(repeating: "0", count: missing))
      .compactMap { UInt16($0, radix: 16) }
    guard groups.count == 8 else { return nil }
    self = .six(groups.map { String(format: "%04x", $0) }.joined())
  }

  /// Parses an address field of `/proc/net/tcp`: host-order 32-bit hex words, then a port.
  fileprivate init?(ofTable field: Substring) {
    let digits: Substring = field.prefix { $0 != ":" }
    let words: [UInt32] = stride(from: 0, to: digits.count, by: 8).compactMap {
      UInt32(digits.dropFirst($0).prefix(8), radix: 16)?.bigEndian
    }
    guard let last = words.last else { return nil }
    self =
      words.count == 1 || words.dropLast() == [0, 0, 0xFFFF]
      ? .four(IPv4Address(bits: last)) : .six(words.map { String(format: "%08x", $0) }.joined())
  }

  var description: String {
    switch self {
    case .four(let address): "\(address)"
    case .six(let digits):
      stride(from: 0, to: 32, by: 4)
        .map { String(UInt16(digits.dropFirst($0).prefix(4), radix: 16) ?? 0, radix: 16) }
        .joined(separator: ":")
    }
  }
}
