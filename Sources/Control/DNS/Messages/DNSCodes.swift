// SPDX-License-Identifier: Apache-2.0

/// What kind of record is asked for or given.
public struct RecordType: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
  /// The number on the wire.
  public let rawValue: UInt16

  /// Wraps a number.
  public init(rawValue: UInt16) { self.rawValue = rawValue }

  /// An IPv4 address.
  public static let a = RecordType(rawValue: 1)
  /// A server of a zone.
  public static let ns = RecordType(rawValue: 2)
  /// The name that another one stands for.
  public static let cname = RecordType(rawValue: 5)
  /// What holds for a whole zone; negative answers carry it (RFC 2308).
  public static let soa = RecordType(rawValue: 6)
  /// The name of an address.
  public static let ptr = RecordType(rawValue: 12)
  /// Who takes mail.
  public static let mx = RecordType(rawValue: 15)
  /// Text.
  public static let txt = RecordType(rawValue: 16)
  /// An IPv6 address.
  public static let aaaa = RecordType(rawValue: 28)
  /// Where a service is.
  public static let srv = RecordType(rawValue: 33)
  /// The extensions of a message, no record of a name (RFC 6891).
  public static let opt = RecordType(rawValue: 41)
  /// Whatever there is.
  public static let any = RecordType(rawValue: 255)

  private static let names: [UInt16: String] = [
    1: "A", 2: "NS", 5: "CNAME", 6: "SOA", 12: "PTR", 15: "MX", 16: "TXT", 28: "AAAA", 33: "SRV",
    35: "NAPTR", 41: "OPT", 43: "DS", 48: "DNSKEY", 64: "SVCB", 65: "HTTPS", 251: "IXFR",
    252: "AXFR", 255: "ANY",
  ]

  /// Its usual name, or `TYPE` and the number (RFC 3597, section 5).
  public var description: String { RecordType.names[rawValue] ?? "TYPE\(rawValue)" }
}

/// How an answer went; 12 bits, of which 4 are in the header and the others in EDNS.
public struct ResponseCode: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
  /// The number on the wire.
  public let rawValue: UInt16

  /// Wraps a number.
  public init(rawValue: UInt16) { self.rawValue = rawValue & 0xFFF }

  /// NOERROR.
  public static let noError = ResponseCode(rawValue: 0)
  /// FORMERR: the query cannot be read.
  public static let formatError = ResponseCode(rawValue: 1)
  /// SERVFAIL: not now.
  public static let serverFailure = ResponseCode(rawValue: 2)
  /// NXDOMAIN: there is no such name.
  public static let nameError = ResponseCode(rawValue: 3)
  /// NOTIMP: such queries are not known here.
  public static let notImplemented = ResponseCode(rawValue: 4)
  /// REFUSED: not for you.
  public static let refused = ResponseCode(rawValue: 5)
  /// BADVERS: EDNS of a later version (RFC 6891).
  public static let badVersion = ResponseCode(rawValue: 16)

  private static let names: [UInt16: String] = [
    0: "NOERROR", 1: "FORMERR", 2: "SERVFAIL", 3: "NXDOMAIN", 4: "NOTIMP", 5: "REFUSED",
    16: "BADVERS",
  ]

  /// Its usual name, or `RCODE` and the number.
  public var description: String { ResponseCode.names[rawValue] ?? "RCODE\(rawValue)" }
}

/// The second word of a header, without the operation and the response code.
public struct DNSFlags: OptionSet, Hashable, Sendable {
  /// The bits as they are in the header.
  public let rawValue: UInt16

  /// Wraps bits.
  public init(rawValue: UInt16) { self.rawValue = rawValue }

  /// QR: this is an answer.
  public static let response = DNSFlags(rawValue: 0x8000)
  /// AA: it comes from who decides.
  public static let authoritative = DNSFlags(rawValue: 0x0400)
  /// TC: not all of it fitted.
  public static let truncated = DNSFlags(rawValue: 0x0200)
  /// RD: ask others if need be.
  public static let recursionDesired = DNSFlags(rawValue: 0x0100)
  /// RA: others are asked here.
  public static let recursionAvailable = DNSFlags(rawValue: 0x0080)
  /// AD: signatures were checked (RFC 4035).
  public static let authentic = DNSFlags(rawValue: 0x0020)
  /// CD: signatures need not be checked (RFC 4035).
  public static let checkingDisabled = DNSFlags(rawValue: 0x0010)

  /// All that a header can have.
  static let mask: UInt16 = 0x87B0
}
