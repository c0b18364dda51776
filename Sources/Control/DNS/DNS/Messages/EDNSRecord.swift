// SPDX-License-Identifier: Apache-2.0

/// An OPT pseudo-record (EDNS, RFC 6891).
public struct EDNSRecord: Hashable, Sendable {
  public struct Option: Hashable, Sendable {
    public var code: UInt16
    public var data: [UInt8]

    public init(code: UInt16, data: [UInt8]) {
      self.code = code
      self.data = data
    }
  }

  /// The largest UDP payload that the sender accepts, in bytes.
  public var udpSize: UInt16
  public var version: UInt8 = 0
  /// The DO bit: the sender wants DNSSEC records (RFC 3225).
  public var isDNSSECOK = false
  public var options: [Option] = []
  struct FixedFields {
    let udpSize: UInt16
    /// The upper 8 bits of the response code.
    let codeBits: UInt8
    let version: UInt8
    let isDNSSECOK: Bool
  }

  /// The UDP payload limit without EDNS, and the minimum with it.
  public static let udpSizeMin = 512

  public init(
    udpSize: UInt16, version: UInt8 = 0, isDNSSECOK: Bool = false, options: [Option] = []
  ) {
    self.udpSize = udpSize
    self.version = version
    self.isDNSSECOK = isDNSSECOK
    self.options = options
  }
}

public enum DNSTransport: String, Sendable, CaseIterable {
  case udp
  case tcp
}
