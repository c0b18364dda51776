// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A parsed `resolv.conf`.
///
/// Parsing tolerates byte order marks, any line endings and any keyword case. Invalid lines are
/// skipped and listed in `problems`.
public struct ParsedResolvConf: Sendable, Equatable {
  /// The name servers in file order, without duplicates.
  public private(set) var servers: [UpstreamServerAddress] = []
  public private(set) var searchDomains: [String] = []
  /// A warning for each invalid line.
  public private(set) var problems: [String] = []

  /// 127.0.0.1, which libc uses if no server is listed (resolv.conf(5)).
  public static let defaultServer = UpstreamServerAddress(IPv4Address(bits: 0x7F00_0001))
  /// The maximum number of name servers used; libc uses only 3.
  static let serversMax = 8
  private static let problemsMax = 20

  /// Parses the file's contents.
  public init(_ file: [UInt8]) {
    let lines = ParsedResolvConf.text(file)
      .split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
    for (index, line) in lines.enumerated() { read(line, number: index + 1) }
  }

  /// Returns the listed servers, or the default if there are none, excluding our own addresses to
  /// avoid forwarding loops.
  public func servers(except own: Set<IPv4Address>) -> [UpstreamServerAddress] {
    (servers.isEmpty ? [ParsedResolvConf.defaultServer] : servers)
      .filter { $0.ipv4.map(own.contains) != true }
  }

  /// Decodes UTF-8, or UTF-16 if a byte order mark indicates it.
  private static func text(_ file: [UInt8]) -> String {
    let isBigEndian = file.starts(with: [0xFE, 0xFF])
    guard isBigEndian || file.starts(with: [0xFF, 0xFE]) else {
      let markLength = file.starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0
      return String(decoding: file.dropFirst(markLength), as: UTF8.self)
    }
    let units = stride(from: 2, to: file.count - 1, by: 2).map { offset -> UInt16 in
      let high = UInt16(file[isBigEndian ? offset : offset + 1])
      let low = UInt16(file[isBigEndian ? offset + 1 : offset])
      return high << 8 | low
    }
    return String(decoding: units, as: UTF16.self)
  }

  private mutating func read(_ line: Substring, number: Int) {
    let content = line.prefix { $0 != "#" && $0 != ";" }
    let words = content.split { $0.isWhitespace || $0 == "," }
    guard let keyword = words.first?.lowercased() else { return }
    let values = words.dropFirst()
    switch keyword {
    case "nameserver": addServers(values, number)
    case "search", "domain": searchDomains = values.map(String.init)
    case "options", "sortlist": break
    default: record(number, "'\(keyword)' is not known")
    }
  }

  private mutating func addServers(_ values: ArraySlice<Substring>, _ number: Int) {
    if values.isEmpty { record(number, "a server without an address") }
    for value in values {
      guard let address = UpstreamServerAddress(String(value)), address.isUnicast else {
        record(number, "'\(value)' is not a valid server address")
        continue
      }
      guard address.zone != nil || !address.isLinkLocal else {
        record(number, "\(address) is link-local; add its interface, as in \(address)%eth0")
        continue
      }
      guard !servers.contains(address) else { continue }
      guard servers.count < ParsedResolvConf.serversMax else {
        return record(number, "more than \(ParsedResolvConf.serversMax) servers")
      }
      servers.append(address)
    }
  }

  private mutating func record(_ number: Int, _ problem: String) {
    guard problems.count < ParsedResolvConf.problemsMax else { return }
    problems.append("line \(number): \(problem)")
  }
}
