// SPDX-License-Identifier: Apache-2.0

public import Inet
internal import Tables
public import Wire

/// How to reach a static VTEP, a mesh peer or a neighbour over a specific link.
///
/// Occupies 128 bytes in the snapshot. The VXLAN fast path reads only the first cache line.
public struct EndpointRecord: BitwiseCopyable, Sendable {
  /// The outer headers without lengths and source port. Sleeve uses the first 42 bytes, with the
  /// mesh port as the source port.
  public var template: VXLANTemplate
  /// The longest inner frame for the fast path, including its Ethernet header. 0 unless the
  /// endpoint is reachable by unencrypted VXLAN over IPv4.
  public var innerLengthMax: UInt32
  /// The underlay port to send through.
  public var port: PortIndex
  /// Whether the next hop is known, so that the template is complete.
  public var isResolved: Bool
  public var overlay: Overlay

  // The second cache line, for sleeve and slow paths.

  /// The peer's `PeerName.bits`, or 0 for a static VTEP.
  public var name: UInt64 = 0
  /// The longest inner frame that needs no underlay fragmentation.
  @usableFromInline var storedFrameLengthMax: UInt16 = 0
  /// The longest sleeve UDP payload that needs no fragmentation.
  @usableFromInline var storedDatagramLengthMax: UInt16 = 0
  /// For peers: the longest frame that fits the path after end-to-end encryption.
  public var endToEndLengthMax: UInt16 = 0
  /// For peers: the index of the end-to-end transmit key.
  public var endToEndKey: UInt16 = EndpointRecord.noKey
  /// The `FrameKeys` index of the transmit key, or `noKey` if unencrypted.
  public var sealing: UInt16 = EndpointRecord.noKey
  /// The UDP socket port used for fragmentable datagrams.
  public var fragmentPort = PortIndex(0)
  /// The peer's short ID, or `PeerEntry.nobody`.
  public var shortID: UInt16 = PeerEntry.nobody
  /// Bit 0 is `mayFragment`, bit 1 `isReceiving`, bit 2 `isTrusted`, and bit 3 `ignoresMarks`.
  @usableFromInline var flags: UInt8 = 0
  public var endToEnd = EndToEndRules(rawValue: 0)
  /// The index of a link's receive key or of a peer's end-to-end receive key, or `noKey`.
  public var opening: UInt16 = EndpointRecord.noKey
  /// The index of the previous receive key, while its packets may still be in flight.
  public var previousReceiveKey: UInt16 = EndpointRecord.noKey
  /// Whether the peer is the next hop and accepts encrypted frames with partial checksums.
  public var finishesChecksums: Bool = false
  /// Whether the peer's kernel forwards without a daemon, and this host is its gateway to peers
  /// that it does not know. Frames relayed to the peer carry this host's short ID.
  public var isUnattended: Bool = false
  /// How sleeve datagrams to the next hop are spread over parallel packet sequences.
  public var lanes: LanePlan = .single
  /// The outer addresses, if the template is IPv6.
  public var ipv6 = OuterIPv6Addresses(source: .unspecified, destination: .unspecified)

  /// The longest inner frame that needs no underlay fragmentation, for any overlay.
  @inlinable
  public var frameLengthMax: UInt32 {
    get { UInt32(storedFrameLengthMax) }
    set { storedFrameLengthMax = UInt16(clamping: newValue) }
  }

  /// The longest sleeve UDP payload that needs no fragmentation.
  @inlinable
  public var datagramLengthMax: UInt32 {
    get { UInt32(storedDatagramLengthMax) }
    set { storedDatagramLengthMax = UInt16(clamping: newValue) }
  }

  /// Whether a probe has shown that fragmented datagrams reach the next hop.
  @inlinable
  public var mayFragment: Bool {
    get { flags & 1 != 0 }
    set { flags = newValue ? flags | 1 : flags & ~1 }
  }

  /// For links: whether packets are accepted, even while the link is unresolved.
  @inlinable
  public var isReceiving: Bool {
    get { flags & 2 != 0 }
    set { flags = newValue ? flags | 2 : flags & ~2 }
  }

  /// For links: whether the link is unencrypted within a trusted subnet, so that only its source
  /// address and ingress port authenticate a packet.
  @inlinable
  public var isTrusted: Bool {
    get { flags & 4 != 0 }
    set { flags = newValue ? flags | 4 : flags & ~4 }
  }

  /// Whether the outer ECN marks of frames from this endpoint are discarded, because the network
  /// from the next hop sets false marks.
  @inlinable
  public var ignoresMarks: Bool {
    get { flags & 8 != 0 }
    set { flags = newValue ? flags | 8 : flags & ~8 }
  }

  /// The outer destination address.
  @inlinable
  public var destination: UnderlayAddress {
    template.isIPv6 ? UnderlayAddress(ipv6.destination) : UnderlayAddress(template.destination)
  }

  public static var noKey: UInt16 { .max }

  /// An endpoint whose next hop is known.
  public init(template: VXLANTemplate, innerLengthMax: UInt32, port: PortIndex) {
    self.template = template
    self.innerLengthMax = innerLengthMax
    self.port = port
    isResolved = true
    overlay = .vxlan
    frameLengthMax = innerLengthMax
  }

  public static func unresolved(port: PortIndex) -> EndpointRecord {
    let template = VXLANTemplate(
      sourceMAC: .zero, destinationMAC: .zero, source: IPv4Address(bits: 0),
      destination: IPv4Address(bits: 0), destinationPort: 0, network: VirtualNetwork(bits: 0))
    var record = EndpointRecord(template: template, innerLengthMax: 0, port: port)
    record.isResolved = false
    return record
  }
}

/// Keys of the snapshot's tables; none is ever 0.
public enum SnapshotTableKey {
  /// The MAC table key for an address.
  @inlinable
  @inline(__always)
  public static func station(_ mac: MACAddress) -> UInt64 { mac.bits | 1 << 48 }

  /// The source table key that maps a peer's name to its endpoint.
  @inlinable
  @inline(__always)
  public static func peer(_ name: PeerName) -> UInt64 { 1 << 61 | name.bits }

  /// The source table key that maps a neighbour and overlay to the link's endpoint. Present as soon
  /// as the overlay may be probed.
  @inlinable
  @inline(__always)
  public static func link(_ name: PeerName, _ overlay: Overlay) -> UInt64 {
    1 << 61 | (UInt64(overlay.rawValue) &+ 1) << 48 | name.bits
  }

  /// The source table key that maps an inbound ESP SPI to the link's endpoint.
  @inlinable
  @inline(__always)
  public static func security(_ identifier: UInt32) -> UInt64 { 1 << 60 | UInt64(identifier) }

  /// The source table key that maps a neighbour's address to a `NeighbourSource`.
  @inlinable
  @inline(__always)
  public static func neighbour(_ address: IPv4Address) -> UInt64 {
    1 << 62 | UInt64(address.bits)
  }

  /// The source table key that maps an outer source address and VNI to a static VTEP.
  @inlinable
  @inline(__always)
  public static func source(_ address: IPv4Address, _ network: VirtualNetwork) -> UInt64 {
    1 << 63 | UInt64(network.bits) << 32 | UInt64(address.bits)
  }

  /// The neighbour key for an IPv4 or IPv6 address. `seed` is the source table's.
  @inlinable
  @inline(__always)
  public static func neighbour(_ address: UnderlayAddress, seed: UInt64) -> UInt64 {
    if let address: IPv4Address = address.ipv4 { return neighbour(address) }
    return 1 << 62 | shortened(address.mapped, 0, seed: seed)
  }

  /// The static VTEP key for an IPv4 or IPv6 address. `seed` is the source table's.
  @inlinable
  @inline(__always)
  public static func source(
    _ address: UnderlayAddress, _ network: VirtualNetwork, seed: UInt64
  ) -> UInt64 {
    if let address: IPv4Address = address.ipv4 { return source(address, network) }
    return 1 << 63 | shortened(address.mapped, network.bits, seed: seed)
  }

  /// A 59-bit seeded hash with bit 59 set. The secret seed prevents chosen collisions.
  @usableFromInline
  static func shortened(_ address: IPv6Address, _ network: UInt32, seed: UInt64) -> UInt64 {
    func mixed(_ word: UInt64) -> UInt64 {
      PagedTableHeader.hash(PagedTableHeader.hash(word, seed: seed), seed: ~seed)
    }
    return 1 << 59 | mixed(mixed(mixed(address.high) ^ address.low) ^ UInt64(network)) >> 5
  }
}

/// The snapshot's entry for a short ID: the peer's endpoint and the neighbours to relay its floods
/// to.
public struct PeerEntry: BitwiseCopyable, Sendable, Equatable {
  /// The peer's endpoint index, or `nobody`.
  public var endpoint: UInt16
  /// The number of neighbours to which the peer's floods are relayed.
  public var relayCount: UInt16
  /// The index of the first of those neighbours in the snapshot's `relays`.
  public var firstRelay: UInt32

  /// The sentinel for a missing endpoint or short ID.
  @inlinable public static var nobody: UInt16 { .max }

  public static var empty: PeerEntry {
    PeerEntry(endpoint: nobody, relayCount: 0, firstRelay: 0)
  }

  public init(endpoint: UInt16, relayCount: UInt16, firstRelay: UInt32) {
    self.endpoint = endpoint
    self.relayCount = relayCount
    self.firstRelay = firstRelay
  }

  /// Returns the entry's index range in `relays`, clamped to `count`.
  @inlinable
  public func relayPlaces(of count: Int) -> Range<Int> {
    let first = min(Int(firstRelay), count)
    return first..<min(first &+ Int(relayCount), count)
  }
}

/// The encapsulation used between mesh peers.
public enum Overlay: UInt8, BitwiseCopyable, Sendable, Hashable {
  /// VXLAN with two short IDs in the VNI. Weave Net calls this "fastdp".
  case vxlan
  /// Weave Net's UDP encapsulation with several frames per datagram, optionally encrypted.
  case sleeve
}
