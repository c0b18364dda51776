// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Inet
public import Wire

/// How outer packets reach an endpoint whose next hop is resolved.
///
/// To a peer of the mesh that is no neighbour, this is the path to the neighbour on the way there.
public struct EndpointPath: Sendable, Equatable {
  /// Our MAC address on the underlay.
  public var sourceMAC: MACAddress
  /// The next hop's MAC address.
  public var destinationMAC: MACAddress
  /// Our underlay address.
  public var source: UnderlayAddress
  /// The endpoint's underlay address.
  public var destination: UnderlayAddress
  /// The UDP port on which the endpoint expects VXLAN.
  public var destinationPort: UInt16
  /// The network identifier the endpoint expects (RFC 7348, section 5).
  ///
  /// Of a path to a peer of the mesh it means nothing: there it follows from the short numbers.
  public var network: VirtualNetwork
  /// Longest inner frame in bytes, with its Ethernet header, that fits the underlay's MTU.
  public var innerLengthMax: Int
  /// The underlay port to send through; nil: the one that the endpoint was added with.
  public var underlayPort: PortIndex?
  /// Where the key is that frames are sealed with (`FrameKeys`); nil if they are not.
  public var sealing: UInt16?
  /// What sleeve needs besides; nil if frames travel as VXLAN.
  public var sleeve: Sleeve?
  /// What outer headers of VXLAN and ESP get of a packet's traffic class.
  public var copiedClass: TrafficClass.CopiedBits = .ecn

  /// What a path by sleeve needs besides.
  public struct Sleeve: Sendable, Equatable {
    /// Our UDP port, from which datagrams are sent.
    public var sourcePort: UInt16
    /// Longest UDP payload that the underlay carries in one piece.
    public var datagramLengthMax: Int
    /// The kernel's sockets, for datagrams that the underlay may fragment.
    public var fragmentPort: PortIndex
    /// Whether longer datagrams may be sent, for the underlay to fragment.
    public var mayFragment: Bool
    /// Whether frames end at the next hop, which finishes checksums of those that come sealed.
    public var finishesChecksums: Bool = false

    /// Describes the rest of a path.
    public init(
      sourcePort: UInt16, datagramLengthMax: Int, fragmentPort: PortIndex,
      mayFragment: Bool
    ) {
      self.sourcePort = sourcePort
      self.datagramLengthMax = datagramLengthMax
      self.fragmentPort = fragmentPort
      self.mayFragment = mayFragment
    }
  }

  /// Describes a path.
  public init(
    sourceMAC: MACAddress, destinationMAC: MACAddress, source: UnderlayAddress,
    destination: UnderlayAddress, destinationPort: UInt16, network: VirtualNetwork,
    innerLengthMax: Int
  ) {
    self.sourceMAC = sourceMAC
    self.destinationMAC = destinationMAC
    self.source = source
    self.destination = destination
    self.destinationPort = destinationPort
    self.network = network
    self.innerLengthMax = innerLengthMax
  }

  /// Its addresses as IPv6 has them.
  public var ipv6: IPv6AddressPair {
    IPv6AddressPair(source: source.mapped, destination: destination.mapped)
  }

  /// Its outer headers, in the family of the destination.
  public func template(network: VirtualNetwork) -> VXLANTemplate {
    guard let address: IPv4Address = destination.ipv4 else {
      return VXLANTemplate(
        sourceMAC: sourceMAC, destinationMAC: destinationMAC, ends: ipv6,
        destinationPort: destinationPort, network: network, copied: copiedClass)
    }
    return VXLANTemplate(
      sourceMAC: sourceMAC, destinationMAC: destinationMAC,
      source: source.ipv4 ?? IPv4Address(bits: 0), destination: address,
      destinationPort: destinationPort, network: network, copied: copiedClass)
  }

  /// The snapshot's form of the path.
  ///
  /// A length that no outer packet can have becomes the nearest one that it can.
  func record(port: PortIndex, network: VirtualNetwork) -> EndpointRecord {
    let template: VXLANTemplate = template(network: network)
    let length = min(
      max(innerLengthMax, 0), VXLANTemplate.innerLengthMax - destination.extraHeaderLength)
    var record = EndpointRecord(
      template: template, innerLengthMax: UInt32(length), port: underlayPort ?? port)
    record.sealing = sealing ?? EndpointRecord.noKey
    // So that one comparison, which VXLAN needs anyway, finds the frames that are not for it.
    if sealing != nil || sleeve != nil || template.isIPv6 { record.innerLengthMax = 0 }
    if template.isIPv6 { record.ipv6 = ipv6 }
    guard let sleeve else { return record }
    record.overlay = .sleeve
    record.datagramLengthMax = UInt32(clamping: sleeve.datagramLengthMax)
    record.fragmentPort = sleeve.fragmentPort
    record.mayFragment = sleeve.mayFragment
    record.finishesChecksums = sleeve.finishesChecksums && sealing != nil
    return record
  }
}
