// SPDX-License-Identifier: Apache-2.0

import Inet

/// Where a name belongs that is not in the table.
enum ZoneMembership: Equatable {
  /// It is the domain itself.
  case domain
  /// It would be in the table if it existed.
  case unknown
  /// Others know about it.
  case elsewhere
}

extension DNSZone {
  func place(of question: borrowing ParsedQuery, _ query: Span<UInt8>) -> ZoneMembership {
    if let offset = domainOffset(question, query) { return offset == 12 ? .domain : .unknown }
    if question.labelCount == 1 {
      // Who asks for servers or keys of a single label means a top-level domain.
      return DNSZone.typesOfZones.contains(question.type.rawValue) ? .elsewhere : .unknown
    }
    var reader = DNSReader(query, at: 12)
    guard let address = (try? reader.name())?.reversedAddress,
      ranges.contains(where: { $0.contains(address) })
    else { return .elsewhere }
    return .unknown
  }

  /// The address of IPv4 in a reverse name of the cluster's prefix (RFC 3596, section 2.5).
  func embeddedAddress(of question: borrowing ParsedQuery, _ query: Span<UInt8>) -> IPv4Address? {
    guard question.labelCount == 34, let prefix: ClusterPrefix = ipv6Prefix else { return nil }
    var reader = DNSReader(query, at: 12)
    guard let name: DomainName = try? reader.name() else { return nil }
    let labels: [String] = name.labels.map { String(decoding: $0.map(lowerCased), as: UTF8.self) }
    let digits: [String] = labels.prefix(32).reversed()
    guard labels.suffix(2) == ["ip6", "arpa"],
      digits.allSatisfy({ $0.utf8.count == 1 && $0.allSatisfy(\.isHexDigit) }),
      let number = UInt128(digits.joined(), radix: 16)
    else { return nil }
    return prefix.embedded(in: IPv6Address(number: number))
  }

  /// NS, SOA, DS, RRSIG, NSEC, DNSKEY, NSEC3, NSEC3PARAM.
  private static let typesOfZones: Set<UInt16> = [2, 6, 43, 46, 47, 48, 50, 51]

  /// Where the domain begins in the question; nil if the name is not within it.
  private func domainOffset(_ question: borrowing ParsedQuery, _ query: Span<UInt8>) -> Int? {
    let start = question.questionEnd - 4 - domain.wire.count
    var position = 12
    while position < start { position += Int(query[position]) + 1 }
    guard position == start else { return nil }
    for index in 0..<domain.wire.count
    where lowerCased(query[start + index]) != lowerCased(domain.wire[index]) {
      return nil
    }
    return start
  }

  /// Whose record says that something does not exist: where its name begins in the question; nil
  /// for the root.
  ///
  /// For a name within the domain it is the domain; for a single label, which nothing else is above
  /// of, the root; for an address what remains without the last octet.
  func authorityOffset(_ question: borrowing ParsedQuery, _ query: Span<UInt8>) -> Int? {
    if let offset = domainOffset(question, query) { return offset }
    return question.labelCount > 1 ? 12 + Int(query[12]) + 1 : nil
  }
}

extension ParsedQuery {
  /// What is answered whatever the name is; nil if that depends on it.
  var refusal: ResponseCode? {
    if let extensions, extensions.version > 0 { return .badVersion }
    // The Internet, or any class.
    guard recordClass == 1 || recordClass == 255 else { return .refused }
    switch type.rawValue {
    case 0, 41: return .formatError
    // Whole zones.
    case 251, 252: return .refused
    // Agreements about keys, and what RFC 1035 already called obsolete.
    case 249, 250, 253, 254: return .notImplemented
    default: return nil
    }
  }
}
