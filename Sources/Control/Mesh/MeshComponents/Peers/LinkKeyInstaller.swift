// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import Inet
internal import Logging
internal import Mesh
internal import Sealing

/// Installs and retires link encryption keys in the data plane, and decides when new ones may be
/// announced to neighbours.
struct LinkKeyInstaller {
  /// A key's link and its slot in the data plane.
  private struct InstalledKey {
    let peer: PeerName
    /// The link that uses the key; nil for an end-to-end key.
    let link: MeshTableState.Link.Name?
    /// The key's slot in the data plane's key table.
    let number: UInt16
  }

  private let dependencies: Dependencies
  private var keySlots: [FrameKey: InstalledKey] = [:]
  /// Keys awaiting removal, with the first snapshot generation that omits each (nil until known).
  private var retired: [(place: InstalledKey, generation: UInt64?)] = []
  /// The accumulated counters of removed keys, per link.
  private var pastCounts: [MeshTableState.Link.Name: KeyUsageCounters] = [:]
  /// The same per peer, including the end-to-end keys.
  private var pastTransfers: [PeerName: KeyUsageCounters] = [:]
  /// The number of packets that each key had decrypted at the last `takeBusyNeighbours`.
  private var openedCounts: [FrameKey: UInt64] = [:]
  /// The newest receive key of each link.
  private(set) var newestReceiveKeys: [(link: MeshTableState.Link.Name, key: FrameKey)] = []
  /// The barrier for a pending key announcement, if any.
  private var wait: KeyInstallBarrier?
  /// When to call `readers(published:oldest:at:)` again. If nil, after the next snapshot.
  private(set) var deadline: MeshInstant?
  /// Whether a key did not fit in the data plane's key table.
  private(set) var areMissing = false
  /// Whether the underlay's BPF program has the current SPIs.
  private var areSPIsInstalled = true

  init(_ dependencies: Dependencies) { self.dependencies = dependencies }

  /// The data plane slot of each key.
  var numbers: [FrameKey: UInt16] { keySlots.mapValues(\.number) }

  /// Whether anything is waiting to learn which snapshots workers still read.
  var areReadersWanted: Bool { wait != nil || !retired.isEmpty }

  /// Installs the current keys, those of neighbours first, and retires all others.
  mutating func track(
    _ neighbours: [MeshForwardingState.Neighbour],
    endToEnd: [PeerName: MeshForwardingState.EndToEnd] = [:]
  ) {
    var wanted: [FrameKey: MeshTableState.Link.Name] = [:]
    var links: Set<MeshTableState.Link.Name> = []
    newestReceiveKeys = []
    for neighbour in neighbours {
      for overlay in neighbour.overlays {
        let link = MeshTableState.Link.Name(peer: neighbour.name, overlay: Overlay(overlay))
        let security = neighbour.link(by: overlay)?.security
        if links.insert(link).inserted, let key: FrameKey = security?.openings.first {
          newestReceiveKeys.append((link, key))
        }
        for key in (security?.openings ?? []) + [security?.sealing].compactMap(\.self) {
          wanted[key] = link
        }
        if overlay == .sleeve, let key = neighbour.directPath?.security?.sealing {
          wanted[key] = link
        }
      }
    }
    var relayed: [FrameKey: PeerName] = [:]
    for (peer, keys) in endToEnd {
      for key in keys.openings + [keys.sealing].compactMap(\.self) { relayed[key] = peer }
    }
    for (key, place) in keySlots where wanted[key] == nil && relayed[key] == nil {
      keySlots[key] = nil
      retired.append((place, nil))
    }
    var refused: PeerName?
    for (key, link) in wanted where !install(key, of: link, to: link.peer) { refused = link.peer }
    for (key, peer) in relayed where !install(key, of: nil, to: peer) { refused = peer }
    if let refused, !areMissing {
      dependencies.logger.error(
        "cannot send frames to peer",
        metadata: ["peer": "\(refused)", "problem": "too many encrypted connections"])
    }
    areMissing = refused != nil
    pastCounts = pastCounts.filter { links.contains($0.key) }
    let peers = Set<PeerName>(links.map(\.peer))
    pastTransfers = pastTransfers.filter { peers.contains($0.key) || endToEnd[$0.key] != nil }
  }

  /// Returns false if the data plane has no free slot for the key.
  private mutating func install(
    _ key: FrameKey, of link: MeshTableState.Link.Name?, to peer: PeerName
  ) -> Bool {
    guard keySlots[key] == nil else { return true }
    // A second installation would repeat the key's nonces, or forget its replay window. The link
    // stays without that key until it is renewed.
    guard !key.wasInstalled else { return true }
    guard let number: UInt16 = dependencies.engine.addKey(key) else { return false }
    key.markInstalled()
    keySlots[key] = InstalledKey(peer: peer, link: link, number: number)
    wait?.begin()
    return true
  }

  /// Gives up an installed key, and returns its copy for a new daemon.
  func release(_ key: FrameKey) -> FrameKey? {
    keySlots[key].flatMap { dependencies.engine.releaseKey(key, at: $0.number) }
  }

  // MARK: Key announcement

  /// Starts a barrier, because the state machine wants to announce keys.
  mutating func await() {
    if wait == nil { wait = KeyInstallBarrier() }
    wait?.begin()
  }

  /// Records whether the underlay's BPF program has the current SPIs.
  mutating func recordIdentifiers(areTold: Bool) { areSPIsInstalled = areTold }

  /// Zeroes the keys that no worker can still use, and returns whether new keys may be announced.
  ///
  /// Snapshots from `oldest` to `published` are in use. `published` is nil while changes are
  /// pending.
  mutating func readers(published: UInt64?, oldest: UInt64, at now: MeshInstant) -> Bool {
    deadline = nil
    guard let published else { return false }
    forgetRetired(published: published, oldest: oldest)
    guard wait != nil else { return false }
    _ = wait?.publish(published, now: now)
    let state = wait?.state(
      oldestRead: oldest, areSPIsInstalled: areSPIsInstalled, now: now)
    switch state {
    case .waiting?, nil:
      deadline = now.advanced(by: KeyInstallBarrier.pause)
      return false
    case .late(let reason)?:
      dependencies.logger.warning("keys announced early", metadata: ["problem": "\(reason)"])
    case .over?: break
    }
    // Keys that did not fit are retried every second and need another barrier.
    wait = areMissing ? KeyInstallBarrier() : nil
    return true
  }

  private mutating func forgetRetired(published: UInt64, oldest: UInt64) {
    for index in retired.indices where retired[index].generation == nil {
      retired[index].generation = published
    }
    for (place, generation) in retired where generation.map({ $0 <= oldest }) ?? false {
      let counts: KeyUsageCounters = dependencies.engine.counts(ofKey: place.number)
      if let link = place.link { pastCounts[link, default: KeyUsageCounters()].add(counts) }
      pastTransfers[place.peer, default: KeyUsageCounters()].add(counts)
      dependencies.engine.removeKey(place.number)
    }
    retired.removeAll { entry in entry.generation.map { $0 <= oldest } ?? false }
  }

  // MARK: Reports

  /// Whether a receive key needs replacing, because of the packets or the bytes that it has had.
  func needsRekey(_ key: FrameKey) -> Bool {
    guard key.suite != .secretbox, let place = keySlots[key] else { return false }
    return key.hasReachedLimit(dependencies.engine.counts(ofKey: place.number))
  }

  /// Sums the bytes of all keys that each peer has had since it became reachable.
  var transfers: [PeerName: KeyUsageCounters] {
    var sums: [PeerName: KeyUsageCounters] = pastTransfers
    for place in Array(keySlots.values) + retired.map(\.place) {
      sums[place.peer, default: KeyUsageCounters()].add(
        dependencies.engine.counts(ofKey: place.number))
    }
    return sums
  }

  /// Returns the neighbours that have sent more sleeve datagrams since the last call than probes
  /// can account for.
  mutating func takeBusyNeighbours(among neighbours: [MeshForwardingState.Neighbour]) -> [PeerName]
  {
    let former: [FrameKey: UInt64] = openedCounts
    openedCounts = Dictionary(minimumCapacity: former.count)
    return neighbours.indices.compactMap { index in
      var count: UInt64 = 0
      for key in neighbours[index].sleeve?.security?.openings ?? [] {
        guard let place: InstalledKey = keySlots[key] else { continue }
        let opened: UInt64 = dependencies.engine.counts(ofKey: place.number).opened
        openedCounts[key] = opened
        count &+= opened &- (former[key] ?? opened)
      }
      return count >= 100 ? neighbours[index].name : nil
    }
  }

  /// Sums the packets of each peer's current keys, on links and end to end.
  func packetCounts(of peers: Set<PeerName>) -> [PeerName: PeerPacketCounts] {
    var sums: [PeerName: PeerPacketCounts] = peers.reduce(into: [:]) {
      $0[$1] = PeerPacketCounts(sent: 0, received: 0)
    }
    for (key, place) in keySlots {
      guard let index = sums.index(forKey: place.peer) else { continue }
      let counts: KeyUsageCounters = dependencies.engine.counts(ofKey: place.number)
      let isSleeve: Bool = place.link?.overlay == .sleeve
      var sum: PeerPacketCounts = sums.values[index]
      sum.sent &+= counts.sealed
      if isSleeve { sum.sentLong &+= counts.sealedLong }
      sum.flooded &+= counts.flooded
      sum.received &+= counts.opened
      if isSleeve, counts.opened > 0, !key.isContinued {
        sum.missed &+= counts.newestNumber - min(counts.opened, counts.newestNumber)
      }
      sums.values[index] = sum
    }
    return sums
  }

  /// Returns a link's counters summed over all keys since the connection began.
  func counts(of link: MeshTableState.Link.Name) -> KeyUsageCounters {
    var counts = pastCounts[link] ?? KeyUsageCounters()
    let all = Array(keySlots.values) + retired.map(\.place)
    for place in all where place.link == link {
      counts.add(dependencies.engine.counts(ofKey: place.number))
    }
    return counts
  }
}
