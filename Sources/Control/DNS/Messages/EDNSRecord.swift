// SPDX-License-Identifier: Apache-2.0

/// What an OPT record says (EDNS, RFC 6891).
public struct EDNSRecord: Hashable, Sendable {
  /// One of the options.
  public struct Option: Hashable, Sendable {
    /// Which option it is.
    public var code: UInt16
    /// What it says.
    public var data: [UInt8]

    /// Describes an option.
    public init(code: UInt16, data: [UInt8]) {
      self.code = code
      self.data = data
    }
  }

  /// Bytes of UDP payload that the sender takes.
  public var udpSize: UInt16
  /// The version, which is 0.
  public var version: UInt8 = 0
  /// DO: the sender wants signatures (RFC 3225).
  public var isSecurityWanted = false
  /// The options in their order.
  public var options: [Option] = []
  /// What is there before the options.
  struct FixedFields {
    let udpSize: UInt16
    /// The upper 8 bits of the response code.
    let codeBits: UInt8
    let version: UInt8
    let isSecurityWanted: Bool
  }

  /// Without EDNS every receiver takes so many bytes, and never fewer with it.
  public static let udpSizeMin = 512

  /// Describes extensions.
  public init(
    udpSize: UInt16, version: UInt8 = 0, isSecurityWanted: Bool = false, options: [Option] = []
  ) {
    self.udpSize = udpSize
    self.version = version
    self.isSecurityWanted = isSecurityWanted
    self.options = options
  }

  init(_ head: FixedFields, options: [Option]) {
    self.init(
      udpSize: head.udpSize, version: head.version, isSecurityWanted: head.isSecurityWanted,
      options: options)
  }
}

/// How a message travels.
public enum DNSTransport: String, Sendable, CaseIterable {
  /// In one datagram, cut to what the receiver takes.
  case udp
  /// After its length, whole.
  case tcp
}
