// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
public import Inet
public import Tables

/// Builds and publishes snapshots for the control plane. There is one writer per memory.
///
/// Changes copy the pages that they touch, and return false if the arena is full. Published
/// snapshots are never modified.
///
/// Proof of safety: only pages private to the pending generation are written, followed by the
/// publication word. `PageArena` separates them from published pages.
@safe
public struct SnapshotWriter: ~Copyable {
  private let memory: SnapshotMemory
  private var arena: PageArena
  /// The MAC table.
  private var stations: PagedTableWriter
  /// The table that maps a packet's source to its endpoint, neighbour, link or VLAN port.
  private var sources: PagedTableWriter
  private var endpoints = PagedArrayWriter<EndpointRecord>()
  private var floodEndpoints = PagedArrayWriter<UInt16>()
  private var floodPorts = PagedArrayWriter<UInt16>()
  private let mesh = Mesh()
  private let isolation = Isolation()
  private var root: PageIndex

  /// Mesh state, boxed because the compiler sometimes copies the whole writer.
  private final class Mesh {
    var peers = PagedArrayWriter<PeerEntry>()
    /// The concatenated per-peer lists of endpoint indices to relay floods to.
    var relays = PagedArrayWriter<UInt16>()
    /// The mesh's VXLAN UDP port, or 0 without a mesh.
    var port: UInt16 = 0
    var shortID = PeerEntry.nobody
    var sleevePort: UInt16 = 0
    /// This host's 48-bit peer name, as an integer.
    var name: UInt64 = 0
    /// Up to four additional mesh VXLAN ports, packed as 16 bits each.
    var otherPorts: UInt64 = 0
    var endToEndRules: EndToEndRules = []
  }

  /// Isolation and filter state, boxed to keep the writer small.
  private final class Isolation {
    var guards: PagedArrayWriter<PortIsolation> = PagedArrayWriter()
    var patterns: PagedArrayWriter<BitPattern> = PagedArrayWriter()
    var terms = IsolationParameters()
    var filter: FilterTables?
    var floods: AtomicWordsMapping?
  }

  /// Publishes an empty snapshot as generation 1. `seed` is the secret hash seed.
  public init(memory: SnapshotMemory, seed: UInt64) throws(MemoryError) {
    var arena = PageArena(memory: memory.pages)
    guard let root = arena.allocate(),
      let stations = PagedTableWriter(seed: seed, arena: &arena),
      let sources = PagedTableWriter(seed: ~seed, arena: &arena)
    else { throw MemoryError(call: "snapshot pages", number: 12) }
    self.init(memory: memory, arena: arena, root: root, stations: stations, sources: sources)
    writeRoot(root)
  }

  // Separate from the throwing initialiser, in which Swift 6.2 would destroy the default values
  // twice.
  private init(
    memory: SnapshotMemory, arena: consuming PageArena, root: PageIndex,
    stations: consuming PagedTableWriter, sources: consuming PagedTableWriter
  ) {
    self.memory = memory
    self.arena = arena
    self.root = root
    self.stations = stations
    self.sources = sources
  }

  /// The currently published generation.
  public var generation: UInt64 { arena.pending - 1 }

  public var freePageCount: Int { arena.freeCount }

  /// The number of replaced pages that are not yet reclaimed.
  public var retiredPageCount: Int { arena.retiredCount }

  /// The oldest generation that a worker may still read.
  public var oldestRead: UInt64 { memory.oldestReached() ?? generation }

  /// The number of MAC table entries.
  public var stationCount: Int { Int(stations.header.count) }

  /// Inserts or updates a MAC table entry.
  public mutating func setStation(_ mac: MACAddress, _ station: MACTableEntry) -> Bool {
    stations.store(station.value, for: SnapshotTableKey.station(mac), arena: &arena)
  }

  /// Removes a MAC table entry. Returns false if it does not exist.
  public mutating func removeStation(_ mac: MACAddress) -> Bool {
    stations.remove(SnapshotTableKey.station(mac), arena: &arena)
  }

  /// Looks up a MAC address in the pending snapshot.
  public func station(_ mac: MACAddress) -> MACTableEntry? {
    stations.value(for: SnapshotTableKey.station(mac), in: arena).map { MACTableEntry(value: $0) }
  }

  /// Maps an outer source address and VNI to an endpoint.
  public mutating func setSource(
    _ address: UnderlayAddress, _ network: VirtualNetwork, endpoint: EndpointIndex
  ) -> Bool {
    sources.store(
      UInt64(endpoint.number),
      for: SnapshotTableKey.source(address, network, seed: sources.header.seed),
      arena: &arena)
  }

  /// Removes a `setSource` mapping. Returns false if it does not exist.
  public mutating func removeSource(_ address: UnderlayAddress, _ network: VirtualNetwork) -> Bool {
    sources.remove(
      SnapshotTableKey.source(address, network, seed: sources.header.seed), arena: &arena)
  }

  /// Stores an endpoint record. New indices must be consecutive, starting at 0.
  public mutating func setEndpoint(_ record: EndpointRecord, at index: EndpointIndex) -> Bool {
    endpoints.store(record, at: Int(index.number), arena: &arena)
  }

  /// Replaces the flood lists.
  public mutating func setFlood(ports: [PortIndex], endpoints: [EndpointIndex]) -> Bool {
    SnapshotWriter.replace(&floodPorts, with: ports.map(\.number), arena: &arena)
      && SnapshotWriter.replace(&floodEndpoints, with: endpoints.map(\.number), arena: &arena)
  }

  /// Replaces all isolation settings.
  public mutating func setGuards(
    _ entries: [PortIsolation], patterns all: [BitPattern], terms: IsolationParameters
  ) -> Bool {
    var (guards, patterns) = (isolation.guards, isolation.patterns)
    let arePatternsDone = SnapshotWriter.replace(&patterns, with: all, arena: &arena)
    let areGuardsDone = SnapshotWriter.replace(&guards, with: entries, arena: &arena)
    (isolation.guards, isolation.patterns, isolation.terms) = (guards, patterns, terms)
    return arePatternsDone && areGuardsDone
  }

  /// Sets the memory of the `FilterTables` and `ConntrackTable`, or disables filtering with nil.
  public mutating func setFilter(
    _ new: (image: AtomicWordsMapping, connections: AtomicWordsMapping)?
  ) {
    let floods: AtomicWordsMapping? = isolation.floods
    retireExternalMemory { $0 !== floods }
    isolation.filter = new.map {
      FilterTables(words: $0.image.words, connections: ConntrackTable($0.connections.words))
    }
    if let new { memory.externalMemory += [(new.image, .max), (new.connections, .max)] }
  }

  /// Sets the memory of the `FloodTable`; with nil, floods go to everybody.
  public mutating func setFloodTable(_ new: AtomicWordsMapping?) {
    let former: AtomicWordsMapping? = isolation.floods
    retireExternalMemory { $0 === former }
    isolation.floods = new
    if let new { memory.externalMemory.append((new, .max)) }
  }

  private mutating func retireExternalMemory(where isReplaced: (AtomicWordsMapping) -> Bool) {
    let pending: UInt64 = arena.pending
    memory.externalMemory = memory.externalMemory.map {
      ($0.memory, isReplaced($0.memory) ? min($0.end, pending) : $0.end)
    }
  }

  // MARK: Mesh

  /// The maximum length of `relays` in `setPeers(_:relays:)`.
  public static var relayCountMax: Int { PagedArrayWriter<UInt16>.capacity }

  /// Accepts mesh packets from `address`.
  public mutating func setNeighbour(_ address: UnderlayAddress, _ source: NeighbourSource) -> Bool {
    sources.store(
      source.bits, for: SnapshotTableKey.neighbour(address, seed: sources.header.seed),
      arena: &arena)
  }

  /// Maps a `SnapshotTableKey.peer`, `.link` or `.security` key to an endpoint.
  public mutating func setNamed(_ key: UInt64, endpoint: EndpointIndex) -> Bool {
    sources.store(UInt64(endpoint.number), for: key, arena: &arena)
  }

  /// Removes a `setNamed` mapping. Returns false if it does not exist.
  public mutating func removeNamed(_ key: UInt64) -> Bool {
    sources.remove(key, arena: &arena)
  }

  /// Returns false if `address` is not a neighbour.
  public mutating func removeNeighbour(_ address: UnderlayAddress) -> Bool {
    sources.remove(SnapshotTableKey.neighbour(address, seed: sources.header.seed), arena: &arena)
  }

  /// Replaces the peer table, indexed by short ID, and its relay lists. Copies only changed pages.
  public mutating func setPeers(_ entries: [PeerEntry], relays numbers: [UInt16]) -> Bool {
    // Work on copies: under the thread sanitizer the compiler treats these and `arena` as one
    // access.
    var (relays, peers) = (mesh.relays, mesh.peers)
    let isRelaysDone = SnapshotWriter.replace(&relays, with: numbers, arena: &arena)
    let isDone = isRelaysDone && SnapshotWriter.replace(&peers, with: entries, arena: &arena)
    (mesh.relays, mesh.peers) = (relays, peers)
    return isDone
  }

  /// Sets this host's mesh identity and UDP ports. Port 0 means no mesh.
  public mutating func setMesh(
    port: UInt16, shortID: ShortID?, sleevePort: UInt16 = 0, name: PeerName = PeerName(bits: 0),
    otherPorts: [UInt16] = []
  ) {
    mesh.otherPorts = otherPorts.prefix(4).reduce(0) { $0 << 16 | UInt64($1) }
    mesh.sleevePort = sleevePort
    mesh.name = name.bits
    mesh.port = port
    mesh.shortID = shortID?.number ?? PeerEntry.nobody
  }

  /// Sets the union of all peers' rules.
  public mutating func setEndToEndRules(_ rules: EndToEndRules) { mesh.endToEndRules = rules }

  // MARK: Publication

  /// Atomically publishes all pending changes.
  ///
  /// Returns false, keeping them pending, if no page is free for the root.
  public mutating func publish() -> Bool {
    guard let next = arena.allocate() else { return false }
    arena.retire(root)
    root = next
    writeRoot(next)
    return true
  }

  /// Frees the pages that no worker can still read.
  public mutating func reclaim() {
    let oldest = oldestRead
    arena.reclaim(observed: oldest)
    if !memory.externalMemory.isEmpty { memory.externalMemory.removeAll { $0.end <= oldest } }
  }

  private static func replace<Element: BitwiseCopyable & Equatable>(
    _ list: inout PagedArrayWriter<Element>, with elements: [Element], arena: inout PageArena
  ) -> Bool {
    for (index, element) in elements.enumerated() {
      if index < list.count, list.element(at: index, in: arena) == element { continue }
      guard list.store(element, at: index, arena: &arena) else { return false }
    }
    while list.count > elements.count { list.removeLast(arena: &arena) }
    return true
  }

  /// Writes and publishes the root. Assigns field by field to avoid copying each header twice.
  private mutating func writeRoot(_ page: PageIndex) {
    let root = unsafe arena.pointer(page).assumingMemoryBound(to: SnapshotRoot.self)
    unsafe root.pointee.generation = arena.pending
    unsafe root.pointee.stations = stations.header
    unsafe root.pointee.sources = sources.header
    unsafe root.pointee.endpoints = endpoints.header
    unsafe root.pointee.floodEndpoints = floodEndpoints.header
    unsafe root.pointee.floodPorts = floodPorts.header
    unsafe root.pointee.peers = mesh.peers.header
    unsafe root.pointee.relays = mesh.relays.header
    unsafe root.pointee.meshPort = mesh.port
    unsafe root.pointee.shortID = mesh.shortID
    unsafe root.pointee.sleevePort = mesh.sleevePort
    unsafe root.pointee.endToEndRules = mesh.endToEndRules
    unsafe root.pointee.name = mesh.name
    unsafe root.pointee.otherMeshPorts = mesh.otherPorts
    // A new page is zeroed, which means no isolation and no grants.
    if isolation.guards.count > 0 || isolation.patterns.count > 0 {
      unsafe root.pointee.guards = isolation.guards.header
      unsafe root.pointee.patterns = isolation.patterns.header
      unsafe root.pointee.isolationParameters = isolation.terms
    }
    if let filter = isolation.filter { unsafe root.pointee.filter = filter }
    if let floods = isolation.floods { unsafe root.pointee.floods = FloodTable(floods.words) }
    unsafe cintrinsics_store_release_64(memory.publication, UInt64(page.number))
    arena.advance()
  }
}
