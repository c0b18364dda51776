// SPDX-License-Identifier: Apache-2.0

public import Inet
import Tables

/// The grant of one limited host, as a snapshot's `patterns` hold it.
///
/// Each record takes consecutive patterns, whose two words are:
///
///     host:     peer name │ MAC prefix;  networks │ published ports;  imports │ cluster's subnets
///     network:  the block;  the subnet;  bitmap of the local ports in the subnet │ 0
///     port:     address 32, protocol 8 │ first port 16, last port 16
public struct GrantTable: BitwiseCopyable {
  public struct Network: BitwiseCopyable {
    public let block: BitPattern
    public let subnet: BitPattern
    fileprivate let ports: BitPatternRange
  }

  /// The number of patterns of a host or a network.
  private static var recordLength: Int { 3 }

  private let snapshot: ForwardingSnapshot
  private let macPrefix: UInt64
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
    while place < hosts.upperBound, patterns[place].value != name { place &+= Self.recordLength }
    guard place &+ Self.recordLength <= hosts.upperBound else { return nil }
    (self.snapshot, macPrefix) = (snapshot, patterns[place].mask)
    networks = BitPatternRange(bits: patterns[place &+ 1].value)
    published = BitPatternRange(bits: patterns[place &+ 1].mask)
    imports = BitPatternRange(bits: patterns[place &+ 2].value)
    clusterSubnets = BitPatternRange(bits: patterns[place &+ 2].mask)
  }

  /// Returns the granted network whose subnet contains an address.
  public func network(of address: IPv4Address) -> Network? {
    let patterns: PagedArrayReader<BitPattern> = snapshot.patterns
    let places: Range<Int> = networks.places(of: patterns.count)
    var place: Int = places.lowerBound
    while place &+ Self.recordLength <= places.upperBound {
      if patterns[place &+ 1].matches(UInt64(address.bits)) {
        return Network(
          block: patterns[place], subnet: patterns[place &+ 1],
          ports: BitPatternRange(bits: patterns[place &+ 2].value))
      }
      place &+= Self.recordLength
    }
    return nil
  }

  /// The host owns its prefix, and the addresses that Docker derives from those of its blocks.
  public func owns(_ mac: MACAddress) -> Bool {
    guard mac.bits >> 32 == 0x0242 else { return mac.bits >> 24 == macPrefix }
    let address = IPv4Address(bits: UInt32(truncatingIfNeeded: mac.bits))
    return network(of: address)?.block.matches(UInt64(address.bits)) == true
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
