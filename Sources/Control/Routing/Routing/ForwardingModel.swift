// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Inet
public import Tables

/// The authoritative MAC table and endpoint paths, from which snapshots are built.
///
/// `commit()` publishes pending changes atomically. When snapshot pages are short, MAC learning and
/// new endpoints are rejected. Removals, paths, flood lists and mesh changes use reserved pages and
/// stay pending until they fit; mesh peers are always updated together. Use one model per
/// `SnapshotMemory`.
public struct ForwardingModel: ~Copyable {
  public struct Options: Sendable {
    /// The MAC table capacity, also bounded by `SnapshotMemory.entryCountMax`.
    public var stationCountMax = 131_072
    /// The maximum number of MAC entries per port or endpoint.
    public var stationCountPerLocationMax = 65_536
    /// The MAC ageing time.
    public var ageSecondsMax: UInt64 = 600

    public init() {}
  }

  /// Cumulative MAC learning counters.
  public struct Counts: Sendable, Equatable {
    public var learned: UInt64 = 0
    /// MAC addresses that moved to another port or endpoint.
    public var moved: UInt64 = 0
    /// MAC entries that aged out.
    public var aged: UInt64 = 0
    /// Learning events rejected for a limit, lack of pages, an unknown location or an invalid
    /// address.
    public var refused: UInt64 = 0

    public init() {}
  }

  /// A MAC table entry for status output.
  public struct MACEntrySummary: Sendable, Equatable {
    public let mac: MACAddress
    public let location: Location
    /// The time since a sweep or learning event last saw the address.
    public let ageSeconds: UInt64
  }

  public internal(set) var counts = Counts()
  /// Filters, frontends and their connections.
  public let tracker: FilterController
  /// The MAC table quotas; nil means first come, first served.
  public var shares: MACTableQuotas?
  /// The locations that hit a MAC limit, until a sweep finds capacity again.
  public internal(set) var crowded: Set<Location> = []

  let options: Options
  let memory: SnapshotMemory
  var writer: SnapshotWriter
  var macTable: MACTable
  /// The snapshot pages needed to add to the MAC table.
  var stationPages = PageUsageEstimate()
  /// Whether the pending snapshot differs from the published one.
  var isChanged = false

  /// All ports, and whether each receives floods.
  private(set) var ports: [PortIndex: Bool] = [:]
  /// Indexed by `EndpointIndex`, including removed endpoints.
  var endpoints: [TunnelEndpointEntry] = []
  /// The snapshot pages needed to add to the table that maps tunnel senders to endpoints.
  var sourcePages = PageUsageEstimate()
  /// Whether the snapshot's flood lists are dirty.
  var isFloodPending = false
  /// The endpoints whose snapshot records are dirty.
  var pendingEndpoints: Set<EndpointIndex> = []
  /// Sources of removed endpoints that are still in the snapshot.
  var leftoverSources: [VTEPSourceKey] = []
  var mesh = DesiredMeshState()
  var floods = DesiredFloodState()
  /// Port isolation rules not yet written to the snapshot.
  var pendingGuards: CompiledIsolationRules?

  /// Publishes an empty snapshot in `memory`, which must have no other writer. The random `seed`
  /// protects against hash flooding.
  ///
  /// - Throws: `MemoryError` if `memory` has fewer than 11 pages.
  public init(memory: SnapshotMemory, seed: UInt64, options: Options) throws(MemoryError) {
    let writer = try SnapshotWriter(memory: memory, seed: seed)
    guard writer.freePageCount > 2 + PageUsageEstimate.change else {
      throw MemoryError(call: "snapshot pages", number: ForwardingModel.outOfMemory)
    }
    self.init(writer, memory: memory, seed: seed, options: options)
  }

  // Separate from the throwing initialiser, as in `SnapshotWriter`.
  private init(
    _ writer: consuming SnapshotWriter, memory: SnapshotMemory, seed: UInt64, options: Options
  ) {
    self.writer = writer
    tracker = FilterController(seed: seed)
    macTable = MACTable(capacity: min(options.stationCountMax, memory.entryCountMax))
    self.memory = memory
    self.options = options
  }

  /// `ENOMEM` on Linux.
  private static let outOfMemory: CInt = 12

  /// The generation of the published snapshot.
  public var generation: UInt64 { writer.generation }

  /// The oldest generation that a worker may still read.
  public var oldestRead: UInt64 { writer.oldestRead }

  public var freePageCount: Int { writer.freePageCount }

  /// The number of pages that can be reclaimed once all active workers read a newer snapshot.
  public var retiredPageCount: Int { writer.retiredPageCount }

  // MARK: Ports

  /// Adds a port and enables MAC learning on it, or updates whether it receives floods.
  public mutating func addPort(_ port: PortIndex, receivesFloods: Bool) {
    if ports.updateValue(receivesFloods, forKey: port) != receivesFloods { isFloodPending = true }
    macTable.add(Location(port))
  }

  /// Removes a port and its MAC entries. Endpoints reached through it become unresolved.
  public mutating func removePort(_ port: PortIndex) {
    guard let receivesFloods = ports.removeValue(forKey: port) else { return }
    if receivesFloods { isFloodPending = true }
    crowded.remove(Location(port))
    for mac in macTable.remove(Location(port)) { forget(mac) }
    for index in endpoints.indices
    where endpoints[index].portInUse == port && endpoints[index].removal == nil {
      setEndpoint(EndpointIndex(UInt16(index)), reached: nil)
    }
  }

  // MARK: Publication

  /// Publishes pending changes as one snapshot and reclaims unreferenced pages. Returns false if
  /// some changes did not fit; the next commit retries them.
  public mutating func commit() -> Bool {
    writer.reclaim()
    writeGuards()
    compileFilter()
    writeFloodTable()
    writeFlood()
    writeEndpoints()
    writeMesh()
    writeNeighbours()
    writeNames()
    removeLeftoverSources()
    removeLeftovers()
    if isChanged, writer.publish() {
      isChanged = false
      writer.reclaim()
    }
    let isComplete =
      !isChanged && !isFloodPending && pendingEndpoints.isEmpty && leftoverSources.isEmpty
      && macTable.removedEntries.isEmpty && mesh.isWritten && pendingGuards == nil
      && !tracker.isPending
    if isComplete { recordRemovals() }
    return isComplete
  }

  /// Whether an optional change may use `count` pages and still leave enough for the flood lists,
  /// the mesh, a root and one mandatory change.
  func hasPages(_ count: Int) -> Bool {
    let kept = floodPageCount + mesh.reservedPageCount + PageUsageEstimate.change + 2
    return writer.freePageCount >= count + kept
  }

  /// Whether a mandatory change may use `count` pages, leaving one for the root.
  func hasReservedPages(_ count: Int) -> Bool { writer.freePageCount > count }

  private var floodPageCount: Int {
    let numbersPerPage = MappedMemory.pageLength / MemoryLayout<UInt16>.stride
    return ports.count / numbersPerPage + endpoints.count / numbersPerPage + 2
  }

  var floodPorts: [PortIndex] { ports.filter(\.value).keys.sorted { $0.number < $1.number } }

  var floodEndpoints: [EndpointIndex] {
    endpoints.indices.map { EndpointIndex(UInt16($0)) }.filter {
      exists($0) && (endpoints[Int($0.number)].source != nil || mesh.flood.contains($0))
    }
  }

  private mutating func writeFlood() {
    guard isFloodPending, hasReservedPages(floodPageCount) else { return }
    isChanged = true
    isFloodPending = !writer.setFlood(ports: floodPorts, endpoints: floodEndpoints)
  }
}
