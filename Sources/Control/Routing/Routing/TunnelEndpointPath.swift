// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Inet
public import Wire

/// The resolved underlay path and encapsulation for a tunnel endpoint. For a peer that is not a
/// neighbour, it leads to the relaying neighbour.
public struct TunnelEndpointPath: Sendable, Equatable {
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
  /// The VNI (RFC 7348, section 5). Ignored for mesh peers, whose VNI is derived from short IDs.
  public var network: VirtualNetwork
  /// Longest inner frame in bytes, with its Ethernet header, that fits the underlay's MTU.
  public var innerLengthMax: Int
  /// The underlay port to send through; nil for the endpoint's default.
  public var underlayPort: PortIndex?
  /// The transmit key's index in `FrameKeys`; nil if unencrypted.
  public var sealing: UInt16?
  /// The parameters of sleeve, Weave Net's UDP encapsulation; nil if the path uses VXLAN.
  public var sleeve: Sleeve?
  /// The inner traffic class bits copied to the outer header.
  public var copiedClass: TrafficClass.CopiedBits = .ecn
  /// Whether the outer ECN marks of arriving packets are false, and must not reach the frames.
  public var ignoresMarks: Bool = false
  /// Whether the peer's kernel forwards without a daemon, with this host as its gateway.
  public var isUnattended: Bool = false
  /// The outer packet's TTL; IPv4 only.
  public var timeToLive: UInt8 = 64
  /// Whether sleeve datagrams over IPv4 get a UDP checksum. A NAT64 on the way may drop datagrams
  /// without one (RFC 7915, section 4.5).
  public var hasChecksum: Bool = false

  /// The additional parameters of a sleeve path.
  public struct Sleeve: Sendable, Equatable {
    /// The local UDP port.
    public var sourcePort: UInt16
    /// The largest UDP payload that needs no fragmentation.
    public var datagramLengthMax: Int
    /// The socket-backed port for datagrams that the kernel must fragment.
    public var fragmentPort: PortIndex
    /// Whether larger datagrams may be sent as IP fragments.
    public var mayFragment: Bool
    /// Whether the next hop is the destination and accepts encrypted frames with partial checksums.
    public var finishesChecksums: Bool = false
    public var lanes: LanePlan = .single
    public var avoidance = SleeveAvoidance()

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

  /// The source and destination as IPv6 or IPv4-mapped addresses.
  public var ipv6: OuterIPv6Addresses {
    OuterIPv6Addresses(source: source.mapped, destination: destination.mapped)
  }

  /// Builds the outer headers for the destination's address family.
  public func template(network: VirtualNetwork) -> VXLANTemplate {
    guard let address: IPv4Address = destination.ipv4 else {
      return VXLANTemplate(
        sourceMAC: sourceMAC, destinationMAC: destinationMAC, ends: ipv6,
        destinationPort: destinationPort, network: network, copied: copiedClass)
    }
    return VXLANTemplate(
      sourceMAC: sourceMAC, destinationMAC: destinationMAC,
      source: source.ipv4 ?? IPv4Address(bits: 0), destination: address,
      destinationPort: destinationPort, network: network, timeToLive: timeToLive,
      copied: copiedClass)
  }

  /// Returns nil without an underlay port or a key.
  public func probePath(sourcePort: UInt16) -> ProbePath? {
    guard let underlayPort, sealing != nil else { return nil }
    return ProbePath(record(port: underlayPort, network: sleeveNetwork(sourcePort: sourcePort)))
  }

  func sleeveNetwork(sourcePort: UInt16) -> VirtualNetwork {
    TraversalPorts.network(sourcePort: sourcePort, hasChecksum: hasChecksum && !destination.isIPv6)
  }

  /// Converts the path to its snapshot record, clamping the length limit to a valid range.
  func record(port: PortIndex, network: VirtualNetwork) -> EndpointRecord {
    let template: VXLANTemplate = template(network: network)
    let length = min(
      max(innerLengthMax, 0), VXLANTemplate.innerLengthMax - destination.extraHeaderLength)
    var record = EndpointRecord(
      template: template, innerLengthMax: UInt32(length), port: underlayPort ?? port)
    record.sealing = sealing ?? EndpointRecord.noKey
    record.isUnattended = isUnattended
    // A zero limit lets the MTU check divert everything but plain IPv4 VXLAN at no extra cost.
    if sealing != nil || sleeve != nil || template.isIPv6 { record.innerLengthMax = 0 }
    if template.isIPv6 { record.ipv6 = ipv6 }
    guard let sleeve else { return record }
    record.overlay = .sleeve
    record.datagramLengthMax = UInt32(clamping: sleeve.datagramLengthMax)
    record.fragmentPort = sleeve.fragmentPort
    record.mayFragment = sleeve.mayFragment
    record.lanes = sleeve.lanes
    if sleeve.avoidance != SleeveAvoidance() {
      record.template = VXLANTemplate(template, avoiding: sleeve.avoidance)
    }
    record.finishesChecksums = sleeve.finishesChecksums && sealing != nil
    return record
  }
}
