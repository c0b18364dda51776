// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The addresses to which an upstream response resolves the name in its question.
public struct ResolvedName: Equatable, Sendable {
  private static let aliasCountMax: Int = 16
  private static let addressCountMax: Int = 256

  public let name: DomainName
  public let addresses: [UnderlayAddress]
  /// The longest TTL of the address records, in seconds.
  public let timeToLive: UInt32

  /// Follows CNAME records and ignores unrelated records. Returns nil if there is no address.
  public init?(_ response: DNSMessage) {
    guard response.code == .noError, let question = response.questions.first else { return nil }
    let answers: [DNSRecord] = response.answers.filter { $0.recordClass == 1 }
    var owner: DomainName = question.name
    for _ in 0..<Self.aliasCountMax {
      guard let alias = answers.first(where: { $0.type == .cname && $0.name == owner }) else {
        break
      }
      owner = DomainName(wire: alias.data)
    }
    let records: [DNSRecord] = answers.filter {
      ($0.type == .a && $0.data.count == 4 || $0.type == .aaaa && $0.data.count == 16)
        && $0.name == owner
    }
    guard let longest: UInt32 = records.map(\.timeToLive).max() else { return nil }
    (name, timeToLive) = (question.name, longest)
    addresses = records.prefix(Self.addressCountMax).compactMap { UnderlayAddress(bytes: $0.data) }
  }
}
