// SPDX-License-Identifier: Apache-2.0

import Inet

/// How a name that is missing from the table relates to the zone.
enum ZoneMembership: Equatable {
  /// The zone apex.
  case domain
  /// We are authoritative for the name, and it does not exist.
  case unknown
  /// The name is outside the zone.
  case elsewhere
}

extension DNSZone {
  func place(of question: borrowing ParsedQuery, _ query: Span<UInt8>) -> ZoneMembership {
    if let offset = domainOffset(question, query) { return offset == 12 ? .domain : .unknown }
    if question.labelCount == 1 {
      // NS, SOA and DNSSEC queries for a single label refer to a top-level domain.
      return DNSZone.typesOfZones.contains(question.type.rawValue) ? .elsewhere : .unknown
    }
    var reader = DNSReader(query, at: 12)
    guard let address = (try? reader.name())?.reversedAddress,
      ranges.contains(where: { $0.contains(address) })
    else { return .elsewhere }
    return .unknown
  }

  /// Returns the IPv4 address embedded in an `ip6.arpa` name under the cluster prefix (RFC 3596,
  /// section 2.5).
  func embeddedAddress(of question: borrowing ParsedQuery, _ query: Span<UInt8>) -> IPv4Address? {
    guard question.labelCount == 34, let prefix: ContainerIPv6Prefix = ipv6Prefix else {
      return nil
    }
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

  /// Returns the offset of the zone's domain in the query, or nil if the name is outside the zone.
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

  /// Returns the offset in the query of the SOA owner name for a negative response.
  ///
  /// The owner is the zone's domain for names within it, the root (nil) for a single label, and
  /// otherwise the parent name.
  func authorityOffset(_ question: borrowing ParsedQuery, _ query: Span<UInt8>) -> Int? {
    if let offset = domainOffset(question, query) { return offset }
    return question.labelCount > 1 ? 12 + Int(query[12]) + 1 : nil
  }
}

extension ParsedQuery {
  /// The error RCODE for an unsupported EDNS version, class or type; otherwise nil.
  var refusal: ResponseCode? {
    if let extensions, extensions.version > 0 { return .badVersion }
    // IN or ANY.
    guard recordClass == 1 || recordClass == 255 else { return .refused }
    switch type.rawValue {
    case 0, 41: return .formatError
    // IXFR, AXFR.
    case 251, 252: return .refused
    // TKEY, TSIG, MAILB, MAILA.
    case 249, 250, 253, 254: return .notImplemented
    default: return nil
    }
  }
}
