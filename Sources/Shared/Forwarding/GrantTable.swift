// SPDX-License-Identifier: Apache-2.0

public import Inet
import Tables

/// Reads a limited host's permitted networks, addresses and ports from a snapshot's `patterns`.
///
/// Each record takes consecutive patterns, whose two words are:
///
///     host:     peer name │ MAC prefix;  networks │ published ports;  imports │ cluster's subnets;
///               claimed MAC addresses │ 0
///     network:  the block;  the subnet;  bitmap of the local ports in the subnet │ 0
///     port:     address 32, protocol 8 │ first port 16, last port 16
public struct GrantTable: BitwiseCopyable {
  public struct Network: BitwiseCopyable {
    public let block: BitPattern
    public let subnet: BitPattern
    fileprivate let ports: BitPatternRange
  }

  /// The numbers of patterns of a host and of a network.
  private static var hostLength: Int { 4 }
  private static var networkLength: Int { 3 }

  private let snapshot: ForwardingSnapshot
  private let macPrefix: UInt64
  /// In ascending order.
  private let macs: BitPatternRange
  private let networks: BitPatternRange
  private let published: BitPatternRange
  /// The addresses of the imports that this host serves in the granted networks.
  public let imports: BitPatternRange
  /// The subnets in which an address is not that of a visitor.
  public let clusterSubnets: BitPatternRange

  /// Returns nil if the peer has no grant.
  public init?(of name: UInt64, in snapshot: ForwardingSnapshot) {
    let patterns: PagedArrayReader<BitPattern> = snapshot.patterns
    let hosts: Range<Int> = snapshot.isolationParameters.grants.places(of: patterns.count)
    var place: Int = hosts.lowerBound
    while place < hosts.upperBound, patterns[place].value != name { place &+= Self.hostLength }
    guard place &+ Self.hostLength <= hosts.upperBound else { return nil }
    (self.snapshot, macPrefix) = (snapshot, patterns[place].mask)
    networks = BitPatternRange(bits: patterns[place &+ 1].value)
    published = BitPatternRange(bits: patterns[place &+ 1].mask)
    imports = BitPatternRange(bits: patterns[place &+ 2].value)
    clusterSubnets = BitPatternRange(bits: patterns[place &+ 2].mask)
    macs = BitPatternRange(bits: patterns[place &+ 3].value)
  }

  /// Returns the granted network whose subnet contains an address.
  public func network(of address: IPv4Address) -> Network? {
    let patterns: PagedArrayReader<BitPattern> = snapshot.patterns
    let places: Range<Int> = networks.places(of: patterns.count)
    var place: Int = places.lowerBound
    while place &+ Self.networkLength <= places.upperBound {
      if patterns[place &+ 1].matches(UInt64(address.bits)) {
        return Network(
          block: patterns[place], subnet: patterns[place &+ 1],
          ports: BitPatternRange(bits: patterns[place &+ 2].value))
      }
      place &+= Self.networkLength
    }
    return nil
  }

  public func hasPrefix(of mac: MACAddress) -> Bool { mac.bits >> 24 == macPrefix }

  /// Whether an address has the host's prefix, or is one of `GrantRules.macs`.
  public func owns(_ mac: MACAddress) -> Bool {
    if hasPrefix(of: mac) { return true }
    let places: Range<Int> = macs.places(of: snapshot.patterns.count)
    var (low, high): (Int, Int) = (places.lowerBound, places.upperBound)
    while low < high {
      let middle: Int = (low &+ high) >> 1
      let found: UInt64 = snapshot.patterns[middle].value
      if found == mac.bits { return true }
      if found < mac.bits { low = middle &+ 1 } else { high = middle }
    }
    return false
  }

  public func contains(_ port: PortIndex, in network: Network) -> Bool {
    let words: Range<Int> = network.ports.places(of: snapshot.patterns.count)
    let place: Int = words.lowerBound &+ Int(port.number >> 6)
    return place < words.upperBound
      && snapshot.patterns[place].value &>> UInt64(port.number) & 1 == 1
  }

  /// Whether a local container publishes a port at the host. A nil `port` stands for any.
  public func isPublished(_ address: IPv4Address, transport: UInt8, port: UInt16?) -> Bool {
    let key: UInt64 = UInt64(address.bits) << 8 | UInt64(transport)
    for place in published.places(of: snapshot.patterns.count)
    where snapshot.patterns[place].value == key {
      guard let port else { return true }
      let range: UInt64 = snapshot.patterns[place].mask
      if range >> 16 <= UInt64(port), UInt64(port) <= range & 0xFFFF { return true }
    }
    return false
  }
}
