// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Inet
internal import Tables

extension ForwardingModel {
  /// The desired mesh state and the parts not yet written to the snapshot.
  struct DesiredMeshState {
    var shortID: ShortID?
    /// The mesh's VXLAN port; 0 without a mesh.
    var port: UInt16 = 0
    var sleevePort: UInt16 = 0
    /// The local peer's name.
    var name = PeerName.unknown
    /// Additional UDP ports for VXLAN.
    var otherPorts: [UInt16] = []
    /// The peers that receive locally originated floods.
    var flood: Set<EndpointIndex> = []
    /// The accepted source addresses.
    var neighbours: [UnderlayAddress: NeighbourSource] = [:]
    /// The neighbours in the snapshot.
    var writtenNeighbours: [UnderlayAddress: NeighbourSource] = [:]
    /// Whether `neighbours` differs from `writtenNeighbours`.
    var areNeighboursPending = false
    /// The desired endpoint for each peer, link or SPI key (`SnapshotTableKey`).
    var names: [UInt64: EndpointIndex] = [:]
    var writtenNames: [UInt64: EndpointIndex] = [:]
    /// The keys in which `names` and `writtenNames` differ.
    var pendingNames: Set<UInt64> = []
    /// The peers whose snapshot records are dirty.
    var pendingPeers: Set<EndpointIndex> = []
    /// The snapshot pages reserved for rewriting all peers.
    var reservedPageCount = 0
    /// Whether the peer table, ports or local short ID need writing.
    var isPending = false
    /// The number of live peers.
    var peerCount = 0
    /// The total length of the live peers' flood relay lists.
    var listedCount = 0
    /// The total length of the relay lists in the snapshot.
    var writtenRelayCount = 0

    var isWritten: Bool { !isPending && !areNeighboursPending && pendingNames.isEmpty }

    mutating func recordPeer(_ peer: EndpointIndex) {
      pendingPeers.insert(peer)
      isPending = true
    }
  }

  // MARK: Peers and links

  /// Sets this host's mesh identity and UDP ports; pass nil and 0 without a mesh. VXLAN traffic
  /// with peers requires a short ID.
  public mutating func setMesh(
    shortID: ShortID?, port: UInt16, sleevePort: UInt16 = 0, name: PeerName = .unknown,
    otherPorts: [UInt16] = []
  ) {
    guard
      (mesh.shortID, mesh.port, mesh.sleevePort, mesh.name, mesh.otherPorts)
        != (shortID, port, sleevePort, name, otherPorts)
    else { return }
    (mesh.sleevePort, mesh.name, mesh.otherPorts) = (sleevePort, name, otherPorts)
    if mesh.shortID != shortID {
      for index in endpoints.indices where endpoints[index].source == nil {
        mesh.pendingPeers.insert(EndpointIndex(UInt16(index)))
      }
    }
    mesh.shortID = shortID
    mesh.port = port
    mesh.isPending = true
    reservePages()
  }

  /// Adds a mesh peer as an endpoint without a short ID or path. Its MAC entries use
  /// `Location(peer:)`. Returns nil if the table is full.
  public mutating func addPeer(
    named name: PeerName = .unknown, underlayPort: PortIndex
  ) -> EndpointIndex? {
    addNamed(TunnelEndpointEntry(source: nil, underlayPort: underlayPort, name: name))
  }

  /// Adds an unresolved link to a neighbour as an endpoint. Links are used for control frames and
  /// for accepting datagrams, not as forwarding targets. Returns nil if the table is full.
  public mutating func addLink(
    to name: PeerName, by overlay: Overlay, underlayPort: PortIndex
  ) -> EndpointIndex? {
    addNamed(
      TunnelEndpointEntry(source: nil, underlayPort: underlayPort, name: name, link: overlay))
  }

  private mutating func addNamed(_ endpoint: TunnelEndpointEntry) -> EndpointIndex? {
    let keyPages = endpoint.key == nil ? 0 : sourcePages.adding(to: sourceCount)
    guard let index = freeIndex, hasPages(keyPages + 1) else { return nil }
    isChanged = true
    guard writer.setEndpoint(.unresolved(port: endpoint.underlayPort), at: index) else {
      return nil
    }
    enter(endpoint, at: index)
    if endpoint.isPeer { mesh.peerCount += 1 }
    mesh.recordPeer(index)
    if let key = endpoint.key {
      mesh.names[key] = index
      mesh.pendingNames.insert(key)
    }
    reservePages()
    return index
  }

  /// Updates a neighbour link. If `receives` is nil, the link accepts unencrypted packets whenever
  /// it has a path.
  public mutating func setLink(
    _ link: EndpointIndex, shortID: ShortID?, path: TunnelEndpointPath?,
    receives: LinkReceiveState? = nil
  ) {
    let receives = receives ?? LinkReceiveState(isReceiving: path != nil)
    precondition(
      exists(link) && endpoints[Int(link.number)].link != nil, "a link that addLink returned")
    let index = Int(link.number)
    let before = endpoints[index]
    guard
      (before.shortID, before.reached, before.reception) != (shortID, path, receives)
    else { return }
    endpoints[index].reception = receives
    endpoints[index].endToEnd.rules = receives.isLimited ? .isLimited : []
    for identifier in Set(before.reception.identifiers).subtracting(receives.identifiers) {
      forget(SnapshotTableKey.security(identifier), of: link)
    }
    for identifier in receives.identifiers {
      mesh.names[SnapshotTableKey.security(identifier)] = link
      mesh.pendingNames.insert(SnapshotTableKey.security(identifier))
    }
    endpoints[index].shortID = shortID
    endpoints[index].reached = path
    mesh.recordPeer(link)
  }

  /// Removes a lookup key if it still refers to `endpoint`.
  mutating func forget(_ key: UInt64, of endpoint: EndpointIndex) {
    // A new endpoint may already have the key.
    guard mesh.names[key] == endpoint else { return }
    mesh.names[key] = nil
    mesh.pendingNames.insert(key)
  }

  /// Sets a peer's short ID, next-hop path and flood relay list.
  ///
  /// The lowest index wins a duplicate short ID. Elements of `broadcast` that are not live peers
  /// are ignored.
  public mutating func setPeer(
    _ peer: EndpointIndex, shortID: ShortID?, path: TunnelEndpointPath?, broadcast: [EndpointIndex]
  ) {
    precondition(exists(peer) && isPeer(peer), "a peer that addPeer returned")
    let index = Int(peer.number)
    let before = endpoints[index]
    let broadcast = broadcast.filter { exists($0) && isPeer($0) }
    endpoints[index].shortID = shortID
    endpoints[index].reached = path
    endpoints[index].broadcast = broadcast
    if before.shortID != shortID || before.reached != path { mesh.recordPeer(peer) }
    guard before.broadcast != broadcast else { return }
    mesh.listedCount += broadcast.count - before.broadcast.count
    mesh.isPending = true
    reservePages()
  }

  public mutating func setEndToEnd(_ state: EndToEndState, of peer: EndpointIndex) {
    precondition(exists(peer) && isPeer(peer), "a peer that addPeer returned")
    guard endpoints[Int(peer.number)].endToEnd != state else { return }
    endpoints[Int(peer.number)].endToEnd = state
    mesh.recordPeer(peer)
  }

  /// Removes a peer from all flood lists before its index can be reused.
  mutating func unlist(_ peer: EndpointIndex) {
    mesh.flood.remove(peer)
    floods.interests[peer] = nil
    mesh.peerCount -= 1
    mesh.listedCount -= endpoints[Int(peer.number)].broadcast.count
    endpoints[Int(peer.number)].broadcast = []
    for index in endpoints.indices where endpoints[index].broadcast.contains(peer) {
      let before = endpoints[index].broadcast.count
      endpoints[index].broadcast.removeAll { $0 == peer }
      mesh.listedCount += endpoints[index].broadcast.count - before
    }
    reservePages()
  }

  /// Sets the neighbours that receive locally originated floods.
  public mutating func setMeshFlood(_ neighbours: [EndpointIndex]) {
    let flood = Set(neighbours.filter { exists($0) && isPeer($0) })
    guard mesh.flood != flood else { return }
    mesh.flood = flood
    isFloodPending = true
  }

  /// Sets the source addresses accepted for mesh packets.
  public mutating func setNeighbours(_ addresses: [UnderlayAddress: NeighbourSource]) {
    mesh.neighbours = addresses
    mesh.areNeighboursPending = addresses != mesh.writtenNeighbours
  }

  /// The number of peers whose floods are not relayed because the relay table is full.
  public var peersWithoutList: Int { peerTable().leftOutCount }

  // MARK: Snapshot

  /// The peer table in snapshot form.
  private struct PeerTable {
    /// Indexed by short ID; empty without peers.
    var entries: [PeerEntry] = []
    /// The concatenated, deduplicated flood relay lists.
    var relays: [UInt16] = []
    /// The number of peers whose relay list did not fit.
    var leftOutCount = 0
  }

  private func peerTable() -> PeerTable {
    var table = PeerTable()
    guard mesh.peerCount > 0 else { return table }
    table.entries = Array(repeating: .empty, count: ShortID.count)
    var places: [[UInt16]: Int] = [:]
    for (index, peer) in endpoints.enumerated() where peer.isPeer && peer.removal == nil {
      guard let shortID = peer.shortID, table.entries[Int(shortID.number)] == .empty else {
        continue
      }
      var list = Set(peer.broadcast.map(\.number)).sorted()
      if places[list] == nil, table.relays.count + list.count > SnapshotWriter.relayCountMax {
        table.leftOutCount += 1
        list = []
      }
      let first = places[list] ?? table.relays.count
      if places.updateValue(first, forKey: list) == nil { table.relays += list }
      table.entries[Int(shortID.number)] = PeerEntry(
        endpoint: UInt16(index), relayCount: UInt16(list.count), firstRelay: UInt32(first))
    }
    return table
  }

  /// Reserves enough snapshot pages to rewrite all peers.
  private mutating func reservePages() {
    guard mesh.isPending || mesh.peerCount > 0 else { return mesh.reservedPageCount = 0 }
    mesh.reservedPageCount = pageCount(
      relays: min(mesh.listedCount, SnapshotWriter.relayCountMax),
      records: endpoints.count / ForwardingModel.recordsPerPage + 1)
  }

  private func pageCount(relays: Int, records: Int) -> Int {
    let entries = ShortID.count * MemoryLayout<PeerEntry>.stride / MappedMemory.pageLength
    let perPage = MappedMemory.pageLength / MemoryLayout<UInt16>.stride
    return entries + max(relays, mesh.writtenRelayCount) / perPage + 1 + records
  }

  private static var recordsPerPage: Int {
    MappedMemory.pageLength / MemoryLayout<EndpointRecord>.stride
  }

  /// Writes all pending peer changes, or none if pages are short, so that no snapshot mixes two
  /// mesh states.
  mutating func writeMesh() {
    guard mesh.isPending else { return }
    let table = peerTable()
    let records = Set(mesh.pendingPeers.map { Int($0.number) / ForwardingModel.recordsPerPage })
    guard hasReservedPages(pageCount(relays: table.relays.count, records: records.count)) else {
      return
    }
    isChanged = true
    guard writer.setPeers(table.entries, relays: table.relays) else { return }
    for peer in mesh.pendingPeers {
      guard writer.setEndpoint(record(of: peer), at: peer) else { return }
    }
    writer.setMesh(
      port: mesh.port, shortID: mesh.shortID, sleevePort: mesh.sleevePort, name: mesh.name,
      otherPorts: mesh.otherPorts)
    writer.setEndToEndRules(endToEndRules)
    mesh.pendingPeers = []
    mesh.writtenRelayCount = table.relays.count
    mesh.isPending = false
    reservePages()
  }

  private var endToEndRules: EndToEndRules {
    let rules: EndToEndRules = endpoints.reduce([]) { $0.union($1.endToEnd.effectiveRules) }
    guard rules.contains(.verifies) else { return rules }
    let keyedCount: Int = endpoints.count { $0.endToEnd.rules.contains(.verifies) }
    return keyedCount == mesh.peerCount ? rules.union(.resolves) : rules
  }

  /// Writes the changed lookup keys while free pages last.
  mutating func writeNames() {
    for key in mesh.pendingNames.sorted() {
      let wanted = mesh.names[key]
      guard wanted != mesh.writtenNames[key] else {
        mesh.pendingNames.remove(key)
        continue
      }
      let isNew = mesh.writtenNames[key] == nil
      let pages = isNew ? sourcePages.adding(to: sourceCount) : PageUsageEstimate.change
      guard hasReservedPages(pages) else { return }
      isChanged = true
      let isDone =
        wanted.map { writer.setNamed(key, endpoint: $0) } ?? writer.removeNamed(key)
      guard isDone else { return }
      mesh.writtenNames[key] = wanted
      sourcePages.track(count: sourceCount)
      mesh.pendingNames.remove(key)
    }
  }

  /// Writes the changed neighbour addresses while free pages last.
  mutating func writeNeighbours() {
    guard mesh.areNeighboursPending else { return }
    for address in mesh.writtenNeighbours.keys where mesh.neighbours[address] == nil {
      guard hasReservedPages(PageUsageEstimate.change) else { return }
      isChanged = true
      guard writer.removeNeighbour(address) else { return }
      mesh.writtenNeighbours[address] = nil
    }
    for (address, source) in mesh.neighbours where mesh.writtenNeighbours[address] != source {
      guard hasReservedPages(sourcePages.adding(to: sourceCount)) else { return }
      isChanged = true
      guard writer.setNeighbour(address, source) else { return }
      mesh.writtenNeighbours[address] = source
      sourcePages.track(count: sourceCount)
    }
    mesh.areNeighboursPending = false
  }
}
