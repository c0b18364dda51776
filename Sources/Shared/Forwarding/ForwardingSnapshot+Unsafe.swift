// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Tables

/// The root page of a snapshot, from which all its tables are reached.
public struct SnapshotRoot: BitwiseCopyable, Sendable {
  /// The snapshot's version, which starts at 1 and increases with each publication.
  public var generation: UInt64
  /// The MAC table, from `SnapshotTableKey.station` to `MACTableEntry`.
  public var stations: PagedTableHeader
  /// Identifies endpoints, neighbours, links and VLAN ports by the non-MAC `SnapshotTableKey`s.
  public var sources: PagedTableHeader
  /// The `EndpointRecord`s of the tunnel destinations, by endpoint index.
  public var endpoints: PagedArrayHeader
  /// The endpoint indices to flood to.
  public var floodEndpoints: PagedArrayHeader
  /// The port indices to flood to.
  public var floodPorts: PagedArrayHeader
  /// `PeerEntry`s indexed by short ID. Empty without a mesh.
  public var peers: PagedArrayHeader
  /// The concatenated per-peer lists of endpoints to relay floods to.
  public var relays: PagedArrayHeader
  /// The mesh's VXLAN UDP port, or 0 without a mesh.
  public var meshPort: UInt16
  /// This host's short ID, or `PeerEntry.nobody`.
  public var shortID: UInt16
  /// The local sleeve UDP port, or 0 without a mesh.
  public var sleevePort: UInt16
  /// The union of all peers' rules.
  public var endToEndRules: EndToEndRules
  private var reserved: UInt8
  /// This host's 48-bit peer name, as an integer.
  public var name: UInt64
  /// Up to four additional mesh VXLAN ports, packed as 16 bits each.
  public var otherMeshPorts: UInt64
  /// `PortIsolation`s indexed by port, up to the last isolated port.
  public var guards: PagedArrayHeader
  /// The `BitPattern`s referenced by `guards` and `isolationParameters`.
  public var patterns: PagedArrayHeader
  public var isolationParameters: IsolationParameters
  /// Policies and frontends. All zero if there are none.
  public var filter: FilterTables
  public var floods: FloodTable

  /// Byte offsets of the fields, verified by a test. Used because key paths are heap objects.
  public enum Offset {
    public static let stations = 8
    public static let sources = 88
    public static let endpoints = 168
    public static let floodEndpoints = 684
    public static let floodPorts = 1200
    public static let peers = 1716
    public static let relays = 2232
    public static let guards = 2776
    public static let patterns = 3292
  }
}

/// The immutable forwarding state that a worker reads during one iteration.
///
/// Proof of safety: only `SnapshotReader.refresh()` creates values. The reader's generation word
/// prevents reuse of the pages until its next `refresh()` or `goOffline()`, which no copy may
/// outlive.
@safe
public struct ForwardingSnapshot: BitwiseCopyable {
  /// The address of page 0 of the snapshot memory.
  @usableFromInline let base: UnsafeRawPointer
  @usableFromInline let root: UnsafePointer<SnapshotRoot>
  @usableFromInline let accessChecker: PageAccessChecker

  @usableFromInline
  @unsafe
  init(base: UnsafeRawPointer, root: UnsafePointer<SnapshotRoot>, accessChecker: PageAccessChecker)
  {
    unsafe self.base = base
    unsafe self.root = root
    self.accessChecker = accessChecker
  }

  @inlinable
  public var generation: UInt64 { unsafe root.pointee.generation }

  /// The MAC table.
  @inlinable
  public var stations: PagedTableReader {
    unsafe PagedTableReader(
      base: base, header: field(SnapshotRoot.Offset.stations), accessChecker: accessChecker)
  }

  /// The table that identifies the sender of an outer packet. See `SnapshotTableKey`.
  @inlinable
  public var sources: PagedTableReader {
    unsafe PagedTableReader(
      base: base, header: field(SnapshotRoot.Offset.sources), accessChecker: accessChecker)
  }

  /// Indexed by `EndpointIndex`.
  @inlinable
  public var endpoints: PagedArrayReader<EndpointRecord> {
    unsafe PagedArrayReader(
      base: base, header: field(SnapshotRoot.Offset.endpoints), accessChecker: accessChecker)
  }

  @inlinable
  public var floodEndpoints: PagedArrayReader<UInt16> {
    unsafe PagedArrayReader(
      base: base, header: field(SnapshotRoot.Offset.floodEndpoints), accessChecker: accessChecker)
  }

  @inlinable
  public var floodPorts: PagedArrayReader<UInt16> {
    unsafe PagedArrayReader(
      base: base, header: field(SnapshotRoot.Offset.floodPorts), accessChecker: accessChecker)
  }

  @inlinable
  public var floods: FloodTable { unsafe root.pointee.floods }

  // MARK: Isolation

  /// Whether any port is isolated.
  @inlinable
  public var hasIsolatedPorts: Bool { guards.count > 0 }

  /// The isolation settings, indexed by port.
  @inlinable
  public var guards: PagedArrayReader<PortIsolation> {
    unsafe PagedArrayReader(
      base: base, header: field(SnapshotRoot.Offset.guards), accessChecker: accessChecker)
  }

  /// The array that `BitPatternRange`s index.
  @inlinable
  public var patterns: PagedArrayReader<BitPattern> {
    unsafe PagedArrayReader(
      base: base, header: field(SnapshotRoot.Offset.patterns), accessChecker: accessChecker)
  }

  @inlinable
  public var isolationParameters: IsolationParameters { unsafe root.pointee.isolationParameters }

  // MARK: Filters and frontends

  /// Whether any policy or frontend exists.
  @inlinable
  public var hasFilter: Bool { unsafe root.pointee.filter.words.count > 0 }

  /// Valid only if `hasFilter`.
  @inlinable
  public var filter: FilterTables { unsafe root.pointee.filter }

  // MARK: Mesh

  /// The mesh's VXLAN UDP port, or 0 without a mesh.
  @inlinable
  public var meshPort: UInt16 { unsafe root.pointee.meshPort }

  /// This host's short ID, or `PeerEntry.nobody`.
  @inlinable
  public var shortID: UInt16 { unsafe root.pointee.shortID }

  /// The local sleeve UDP port, or 0 without a mesh.
  @inlinable
  public var sleevePort: UInt16 { unsafe root.pointee.sleevePort }

  /// Returns whether `port` is an additional mesh VXLAN port, which is a dialled peer's port plus
  /// one.
  public func isOtherMeshPort(_ port: UInt16) -> Bool {
    var ports = unsafe root.pointee.otherMeshPorts
    while ports != 0 {
      if UInt16(truncatingIfNeeded: ports) == port { return true }
      ports >>= 16
    }
    return false
  }

  /// The union of all peers' rules; empty in a mesh without host keys.
  @inlinable
  public var endToEndRules: EndToEndRules { unsafe root.pointee.endToEndRules }

  /// This host's peer name.
  @inlinable
  public var name: PeerName { unsafe PeerName(bits: root.pointee.name) }

  /// Returns a peer's endpoint, or nil if the peer is unknown.
  @inlinable
  public func peer(named name: PeerName) -> EndpointIndex? { find(SnapshotTableKey.peer(name)) }

  /// Returns the endpoint of the direct link to a neighbour, if any.
  @inlinable
  public func link(to name: PeerName, by overlay: Overlay) -> EndpointIndex? {
    find(SnapshotTableKey.link(name, overlay))
  }

  /// Returns the endpoint of the link with this inbound ESP SPI, if any.
  @inlinable
  public func link(ofSecurity identifier: UInt32) -> EndpointIndex? {
    find(SnapshotTableKey.security(identifier))
  }

  @inlinable
  func find(_ key: UInt64) -> EndpointIndex? {
    let value = sources.value(for: key)
    return value == .max ? nil : EndpointIndex(UInt16(truncatingIfNeeded: value))
  }

  /// Indexed by short ID.
  @inlinable
  public var peers: PagedArrayReader<PeerEntry> {
    unsafe PagedArrayReader(
      base: base, header: field(SnapshotRoot.Offset.peers), accessChecker: accessChecker)
  }

  /// The concatenated per-peer lists of endpoints to relay floods to.
  @inlinable
  public var relays: PagedArrayReader<UInt16> {
    unsafe PagedArrayReader(
      base: base, header: field(SnapshotRoot.Offset.relays), accessChecker: accessChecker)
  }

  /// Returns the peer that owns a short ID, if any.
  @inlinable
  public func peer(_ shortID: ShortID) -> PeerEntry? {
    let peers = peers
    guard Int(shortID.number) < peers.count else { return nil }
    let entry = peers[Int(shortID.number)]
    return entry.endpoint == PeerEntry.nobody ? nil : entry
  }

  @inlinable
  @inline(__always)
  @unsafe
  func field<Field>(_ offset: Int) -> UnsafePointer<Field> {
    unsafe (UnsafeRawPointer(root) + offset).assumingMemoryBound(to: Field.self)
  }
}
