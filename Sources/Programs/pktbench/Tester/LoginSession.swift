// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet

/// A connection by which somebody works on this machine.
struct LoginSession: Hashable, Sendable {
  /// Either end of it.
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

  /// Those of this process and its ancestors, which `sudo` and `tmux` do not hide, and all of SSH.
  static func all() -> Set<LoginSession> {
    var (sessions, sockets): (Set<LoginSession>, Set<Substring>) = ([], [])
    var process: String = "self"
    for _ in 0..<256 where process != "0" {
      let directory: String = "/proc/\(process)"
      for variable in text(of: directory + "/environ").split(separator: "\0") {
        // Every namespace has that address.
        if let found = LoginSession(variable: variable), !found.local.isLoopback {
          sessions.insert(found)
        }
      }
      sockets.formUnion(Self.sockets(in: directory))
      process = String(
        text(of: directory + "/status").firstMatch(of: /\nPPid:\t([0-9]+)/)?.1 ?? "0")
    }
    // At another port than 22, a session that has attached to a tmux is no ancestor's.
    for name in (try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? []
    where Int(name) != nil && text(of: "/proc/\(name)/comm").starts(with: /sshd|dropbear/) {
      sockets.formUnion(Self.sockets(in: "/proc/\(name)"))
    }
    let table: String = ["tcp", "tcp6"].map { text(of: "/proc/thread-self/net/\($0)") }.joined()
    return sessions.union(established(in: table, owned: sockets))
  }

  /// The inodes of the sockets of a process, by its folder in `/proc`.
  private static func sockets(in directory: String) -> [Substring] {
    ((try? FileManager.default.contentsOfDirectory(atPath: directory + "/fd")) ?? []).compactMap {
      (try? FileManager.default.destinationOfSymbolicLink(atPath: "\(directory)/fd/\($0)"))?
        .wholeMatch(of: /socket:\[([0-9]+)\]/)?.1
    }
  }

  /// Of a table like `/proc/net/tcp`: the connections with one of these inodes, or at port 22.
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

  /// A file of `/proc`; empty if it cannot be read.
  static func text(of path: String) -> String {
    String(
      decoding: (try? FileHandle(forReadingAtPath: path)?.readToEnd()) ?? Data(), as: UTF8.self)
  }
}

extension LoginSession {
  /// From `SSH_CONNECTION=CLIENT PORT SERVER PORT`; nil for other variables.
  init?(variable: Substring) {
    let words: [Substring] = variable.split { $0 == " " || $0 == "=" }
    guard words.count == 5, words[0] == "SSH_CONNECTION", let remote = Address(words[1]),
      let local = Address(words[3])
    else { return nil }
    self.init(local: local, remote: remote)
  }
}

extension LoginSession.Address: CustomStringConvertible {
  /// As people write it; a zone is left out.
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

  /// As the kernel's tables of sockets write it: words of 32 bits in the machine's order, a port.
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
