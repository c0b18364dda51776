// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Inet

/// The source address and VNI that identify a configured VTEP's packets.
struct VTEPSourceKey: Equatable {
  let address: UnderlayAddress
  let network: VirtualNetwork
}

extension ForwardingModel {
  /// A configured VTEP, mesh peer or neighbour link, with its path.
  struct TunnelEndpointEntry {
    /// The source address and VNI of a configured VTEP; nil for a peer or link.
    let source: VTEPSourceKey?
    let underlayPort: PortIndex
    var shortID: ShortID?
    /// For a peer, the neighbours to which its floods are relayed.
    var broadcast: [EndpointIndex] = []
    /// The name of the peer or of the link's neighbour.
    var name = PeerName.unknown
    /// The overlay, if this endpoint is a neighbour link.
    var link: Overlay?
    /// The receive state of a neighbour link.
    var reception = LinkReceiveState()
    var endToEnd = EndToEndState()
    var isPeer: Bool { source == nil && link == nil }
    /// The snapshot lookup key; nil for a configured VTEP.
    var key: UInt64? {
      guard source == nil, name != .unknown else { return nil }
      return link.map { SnapshotTableKey.link(name, $0) } ?? SnapshotTableKey.peer(name)
    }
    /// The underlay path to the endpoint; nil while unresolved or after removal.
    var reached: TunnelEndpointPath?
    /// The underlay port that packets are sent through.
    var portInUse: PortIndex { reached?.underlayPort ?? underlayPort }
    /// The progress of the endpoint's removal; nil while it is in use.
    var removal: RemovalPhase?
  }

  /// The stages of reclaiming a removed endpoint's index.
  enum RemovalPhase: Equatable {
    /// The published snapshot may still refer to the endpoint.
    case pending
    /// Snapshots from this generation on do not refer to the endpoint.
    case published(generation: UInt64)
    /// The index can be reused.
    case complete
  }

  /// Adds a configured VTEP, which receives floods and is unresolved until
  /// `setEndpoint(_:reached:)`. Returns the lowest free index, or nil for a duplicate or a full
  /// table.
  public mutating func addEndpoint(
    address: UnderlayAddress, network: VirtualNetwork, underlayPort: PortIndex
  ) -> EndpointIndex? {
    let source = VTEPSourceKey(address: address, network: network)
    let leftover = leftoverSources.firstIndex(of: source)
    let keyPages =
      leftover == nil ? sourcePages.adding(to: sourceCount) : PageUsageEstimate.change
    guard let index = freeIndex,
      !endpoints.contains(where: { $0.source == source && $0.removal == nil }),
      hasPages(keyPages + 1)
    else { return nil }
    isChanged = true
    // If the second write fails, the record is unreferenced and the next endpoint overwrites it.
    guard writer.setEndpoint(.unresolved(port: underlayPort), at: index),
      writer.setSource(address, network, endpoint: index)
    else { return nil }
    if let leftover { leftoverSources.remove(at: leftover) }
    enter(TunnelEndpointEntry(source: source, underlayPort: underlayPort), at: index)
    sourcePages.track(count: sourceCount)
    isFloodPending = true
    return index
  }

  /// The lowest free endpoint index, if any.
  var freeIndex: EndpointIndex? {
    let reused = endpoints.firstIndex { $0.removal == .complete }
    return UInt16(exactly: reused ?? endpoints.count).map { EndpointIndex($0) }
  }

  /// Stores an endpoint at a free index and enables MAC learning on it.
  mutating func enter(_ endpoint: TunnelEndpointEntry, at index: EndpointIndex) {
    let place = Int(index.number)
    if place < endpoints.count { endpoints[place] = endpoint } else { endpoints.append(endpoint) }
    macTable.add(location(of: index))
  }

  /// Returns an endpoint's location in the MAC table.
  private func location(of endpoint: EndpointIndex) -> Location {
    let isPeer = endpoints[Int(endpoint.number)].isPeer
    return isPeer ? Location(peer: endpoint) : Location(endpoint)
  }

  /// Sets an endpoint's path; nil if its next hop is unresolved.
  public mutating func setEndpoint(_ endpoint: EndpointIndex, reached: TunnelEndpointPath?) {
    let index = Int(endpoint.number)
    precondition(exists(endpoint), "an endpoint that addEndpoint returned")
    guard endpoints[index].reached != reached else { return }
    endpoints[index].reached = reached
    updateRecord(of: endpoint)
  }

  func isPeer(_ endpoint: EndpointIndex) -> Bool { endpoints[Int(endpoint.number)].isPeer }

  // MARK: Removal

  /// Removes an endpoint and its MAC entries. Its index stays reserved until `reuseEndpoints(_:)`.
  public mutating func removeEndpoint(_ endpoint: EndpointIndex) {
    let index = Int(endpoint.number)
    precondition(exists(endpoint), "an endpoint that addEndpoint returned")
    endpoints[index].removal = .pending
    endpoints[index].reached = nil
    endpoints[index].endToEnd = EndToEndState()
    // Keep an unresolved record for MAC entries that are still in the snapshot.
    updateRecord(of: endpoint)
    if let source = endpoints[index].source {
      leftoverSources.append(source)
    } else if isPeer(endpoint) {
      unlist(endpoint)
    }
    if let key = endpoints[index].key { forget(key, of: endpoint) }
    for identifier in endpoints[index].reception.identifiers {
      forget(SnapshotTableKey.security(identifier), of: endpoint)
    }
    isFloodPending = true
    for mac in macTable.remove(location(of: endpoint)) { forget(mac) }
  }

  /// The removed endpoints that are in no worker's snapshot any more.
  ///
  /// Drain the MAC learning events before passing these to `reuseEndpoints(_:)`, or a stale event
  /// could be attributed to a new endpoint with the same index.
  public var vanishedEndpoints: [EndpointIndex] {
    let oldest = writer.oldestRead
    return endpoints.indices.filter {
      if case .published(let generation)? = endpoints[$0].removal {
        generation <= oldest
      } else {
        false
      }
    }.map { EndpointIndex(UInt16($0)) }
  }

  /// Frees the indices from `vanishedEndpoints`. Drain the MAC learning events first.
  public mutating func reuseEndpoints(_ vanished: [EndpointIndex]) {
    for endpoint in vanished {
      guard case .published? = endpoints[Int(endpoint.number)].removal else { continue }
      endpoints[Int(endpoint.number)].removal = .complete
    }
  }

  /// Marks all pending endpoint removals as published.
  mutating func recordRemovals() {
    for index in endpoints.indices where endpoints[index].removal == .pending {
      endpoints[index].removal = .published(generation: generation)
    }
  }

  func exists(_ endpoint: EndpointIndex) -> Bool {
    Int(endpoint.number) < endpoints.count && endpoints[Int(endpoint.number)].removal == nil
  }

  // MARK: Snapshot

  /// The number of keys in the snapshot's source table.
  var sourceCount: Int {
    endpoints.count { $0.removal == nil && $0.source != nil } + leftoverSources.count
      + mesh.writtenNeighbours.count + mesh.writtenNames.count
  }

  /// Marks an endpoint's snapshot record as dirty.
  mutating func updateRecord(of endpoint: EndpointIndex) {
    if endpoints[Int(endpoint.number)].source == nil {
      mesh.recordPeer(endpoint)
    } else {
      pendingEndpoints.insert(endpoint)
    }
  }

  mutating func writeEndpoints() {
    for index in pendingEndpoints.sorted(by: { $0.number < $1.number }) {
      guard hasReservedPages(1) else { return }
      isChanged = true
      guard writer.setEndpoint(record(of: index), at: index) else { return }
      pendingEndpoints.remove(index)
    }
  }

  /// Builds an endpoint's snapshot record.
  func record(of index: EndpointIndex) -> EndpointRecord {
    let endpoint = endpoints[Int(index.number)]
    var record = EndpointRecord.unresolved(port: endpoint.underlayPort)
    if let path = endpoint.reached, let network = network(of: endpoint, path) {
      record = path.record(port: endpoint.underlayPort, network: network)
      record.ignoresMarks = path.ignoresMarks
    }
    if let link = endpoint.link {
      record.overlay = link
      record.opening = endpoint.reception.opening ?? EndpointRecord.noKey
      record.previousReceiveKey = endpoint.reception.previousReceiveKey ?? EndpointRecord.noKey
      record.isReceiving = endpoint.reception.isReceiving
      record.isTrusted = endpoint.reception.isTrusted
      record.endToEnd = endpoint.endToEnd.rules
      if let key: UInt16 = endpoint.reception.probeKey { record.sealing = key }
    }
    if endpoint.isPeer { record.apply(endpoint.endToEnd) }
    record.name = endpoint.name.bits
    record.shortID = endpoint.shortID?.number ?? PeerEntry.nobody
    return record
  }

  /// Returns the VNI for an endpoint, or nil if a required short ID is missing.
  private func network(
    of endpoint: TunnelEndpointEntry, _ path: TunnelEndpointPath
  ) -> VirtualNetwork? {
    guard endpoint.source == nil else { return path.network }
    if let sleeve = path.sleeve { return path.sleeveNetwork(sourcePort: sleeve.sourcePort) }
    guard let own = mesh.shortID, let peer = endpoint.shortID else { return nil }
    return VirtualNetwork(from: own, to: peer)
  }

  /// Deletes removed endpoints' sources from the snapshot while free pages last.
  mutating func removeLeftoverSources() {
    while let source = leftoverSources.last {
      guard hasReservedPages(PageUsageEstimate.change) else { return }
      isChanged = true
      guard writer.removeSource(source.address, source.network) else { return }
      leftoverSources.removeLast()
    }
  }
}
