// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Wire

/// Changes the header of an Ethernet frame in place.
public struct EthernetWriter: ~Copyable, ~Escapable {
  private var bytes: MutableSpan<UInt8>

  /// Returns nil if the frame is shorter than 14 bytes.
  @_lifetime(&bytes)
  public init?(_ bytes: inout MutableSpan<UInt8>) {
    guard bytes.count >= EthernetHeader.length else { return nil }
    self.bytes = bytes._mutatingExtracting(...)
  }

  public var destination: MACAddress {
    get { bytes.span.loadMACAddress(at: 0) }
    @_lifetime(self: copy self)
    set { bytes.store(newValue, at: 0) }
  }

  public var source: MACAddress {
    get { bytes.span.loadMACAddress(at: 6) }
    @_lifetime(self: copy self)
    set { bytes.store(newValue, at: 6) }
  }

  public var etherType: EtherType {
    get {
      EtherType(rawValue: bytes.span.loadUInt16(at: 12))
    }
    @_lifetime(self: copy self)
    set { bytes.store(newValue.rawValue, at: 12) }
  }
}

/// Modifies an IPv4 header in place. Call `updateChecksum` afterwards.
public struct IPv4Writer: ~Copyable, ~Escapable {
  private var bytes: MutableSpan<UInt8>

  /// Returns nil if the header is invalid.
  @_lifetime(&bytes)
  public init?(_ bytes: inout MutableSpan<UInt8>) {
    guard IPv4Header(bytes.span) != nil else { return nil }
    self.bytes = bytes._mutatingExtracting(...)
  }

  /// The class of service: DSCP in the upper six bits, ECN in the lower two.
  public var dscpAndECN: UInt8 {
    get { bytes[1] }
    @_lifetime(self: copy self)
    set { bytes.store(newValue, at: 1) }
  }

  public var timeToLive: UInt8 {
    get { bytes[8] }
    @_lifetime(self: copy self)
    set { bytes.store(newValue, at: 8) }
  }

  public var headerChecksum: UInt16 {
    get { bytes.span.loadUInt16(at: 10) }
    @_lifetime(self: copy self)
    set { bytes.store(newValue, at: 10) }
  }

  public var source: IPv4Address {
    get { bytes.span.loadIPv4Address(at: 12) }
    @_lifetime(self: copy self)
    set { bytes.store(newValue, at: 12) }
  }

  public var destination: IPv4Address {
    get { bytes.span.loadIPv4Address(at: 16) }
    @_lifetime(self: copy self)
    set { bytes.store(newValue, at: 16) }
  }

  /// Recomputes the header checksum, including options.
  @_lifetime(self: copy self)
  public mutating func updateChecksum() {
    headerChecksum = 0
    let headerLength = Int(bytes[0] & 0xF) &* 4
    let sum = InternetChecksum.sum(bytes.span.extracting(first: headerLength))
    headerChecksum = ~InternetChecksum.fold(sum)
  }
}

/// Changes the header of a UDP datagram in place.
public struct UDPWriter: ~Copyable, ~Escapable {
  private var bytes: MutableSpan<UInt8>

  /// Returns nil if the header is invalid.
  @_lifetime(&bytes)
  public init?(_ bytes: inout MutableSpan<UInt8>) {
    guard UDPHeader(bytes.span) != nil else { return nil }
    self.bytes = bytes._mutatingExtracting(...)
  }

  public var sourcePort: UInt16 {
    get { bytes.span.loadUInt16(at: 0) }
    @_lifetime(self: copy self)
    set { bytes.store(newValue, at: 0) }
  }

  public var destinationPort: UInt16 {
    get { bytes.span.loadUInt16(at: 2) }
    @_lifetime(self: copy self)
    set { bytes.store(newValue, at: 2) }
  }

  /// Zero means no checksum.
  public var checksum: UInt16 {
    get { bytes.span.loadUInt16(at: 6) }
    @_lifetime(self: copy self)
    set { bytes.store(newValue, at: 6) }
  }
}
