// SPDX-License-Identifier: Apache-2.0

/// A DNS resource record type (TYPE or QTYPE).
public struct RecordType: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
  public let rawValue: UInt16

  public init(rawValue: UInt16) { self.rawValue = rawValue }

  public static let a = RecordType(rawValue: 1)
  public static let ns = RecordType(rawValue: 2)
  public static let cname = RecordType(rawValue: 5)
  public static let soa = RecordType(rawValue: 6)
  public static let ptr = RecordType(rawValue: 12)
  public static let mx = RecordType(rawValue: 15)
  public static let txt = RecordType(rawValue: 16)
  public static let aaaa = RecordType(rawValue: 28)
  public static let srv = RecordType(rawValue: 33)
  public static let opt = RecordType(rawValue: 41)
  public static let any = RecordType(rawValue: 255)

  private static let names: [UInt16: String] = [
    1: "A", 2: "NS", 5: "CNAME", 6: "SOA", 12: "PTR", 15: "MX", 16: "TXT", 28: "AAAA", 33: "SRV",
    35: "NAPTR", 41: "OPT", 43: "DS", 48: "DNSKEY", 64: "SVCB", 65: "HTTPS", 251: "IXFR",
    252: "AXFR", 255: "ANY",
  ]

  /// The mnemonic, or `TYPE` and the number (RFC 3597, section 5).
  public var description: String { RecordType.names[rawValue] ?? "TYPE\(rawValue)" }
}

/// A 12-bit DNS RCODE: 4 bits in the header and 8 in the EDNS record.
public struct ResponseCode: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
  public let rawValue: UInt16

  public init(rawValue: UInt16) { self.rawValue = rawValue & 0xFFF }

  public static let noError = ResponseCode(rawValue: 0)
  /// FORMERR.
  public static let formatError = ResponseCode(rawValue: 1)
  /// SERVFAIL.
  public static let serverFailure = ResponseCode(rawValue: 2)
  /// NXDOMAIN.
  public static let nameError = ResponseCode(rawValue: 3)
  /// NOTIMP.
  public static let notImplemented = ResponseCode(rawValue: 4)
  public static let refused = ResponseCode(rawValue: 5)
  /// BADVERS: unsupported EDNS version (RFC 6891).
  public static let badVersion = ResponseCode(rawValue: 16)

  private static let names: [UInt16: String] = [
    0: "NOERROR", 1: "FORMERR", 2: "SERVFAIL", 3: "NXDOMAIN", 4: "NOTIMP", 5: "REFUSED",
    16: "BADVERS",
  ]

  public var description: String { ResponseCode.names[rawValue] ?? "RCODE\(rawValue)" }
}

/// The flag bits of a DNS header, excluding opcode and RCODE.
public struct DNSFlags: OptionSet, Hashable, Sendable {
  public let rawValue: UInt16

  public init(rawValue: UInt16) { self.rawValue = rawValue }

  /// The QR bit.
  public static let response = DNSFlags(rawValue: 0x8000)
  /// The AA bit.
  public static let authoritative = DNSFlags(rawValue: 0x0400)
  /// The TC bit.
  public static let truncated = DNSFlags(rawValue: 0x0200)
  /// The RD bit.
  public static let recursionDesired = DNSFlags(rawValue: 0x0100)
  /// The RA bit.
  public static let recursionAvailable = DNSFlags(rawValue: 0x0080)
  /// The AD bit: DNSSEC validation succeeded (RFC 4035).
  public static let authentic = DNSFlags(rawValue: 0x0020)
  /// The CD bit: skip DNSSEC validation (RFC 4035).
  public static let checkingDisabled = DNSFlags(rawValue: 0x0010)

  /// All defined flag bits.
  static let mask: UInt16 = 0x87B0
}
