// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Inet
package import Store

/// The stored form of `RememberedPeers`. Field names are part of the storage format.
package struct SavedPeers: Codable, Equatable, Sendable {
  private static let recordName: String = "host"

  /// The sorted dial targets (`host` or `host:port`) through which the peers were found.
  var targets: [String] = []
  /// Socket addresses, keyed by peer name.
  var addresses: [String: String] = [:]

  package init() {}

  /// Ignores an unreadable record, because the targets normally suffice.
  package init(_ stored: StoredState, from path: String) {
    let all: [String: SavedPeers]? = try? stored.records(.discoveredPeers, from: path)
    self = all?[Self.recordName] ?? SavedPeers()
  }

  var change: StoreChange {
    StoreChange(.discoveredPeers, Self.recordName, addresses.isEmpty ? nil : self)
  }
}

/// Neighbours other than the targets, through which a restarted host rejoins if no target answers.
struct RememberedPeers {
  /// Discovery finds the other peers.
  static let countMax: Int = 16
  /// How long the targets have to answer after a start.
  private static let fallbackDelaySeconds: Int = 3
  /// How long an absent peer is kept. Time without any neighbour does not count.
  static let absentSecondsMax: Int = 600

  private struct Entry {
    let address: UnderlaySocketAddress
    var absentSeconds: Int = 0
    /// Whether the entry is from the previous run, and neither the peer nor a target has answered.
    var isAwaited: Bool = false
  }

  private var entries: [PeerName: Entry] = [:]
  /// The configured peers to dial, each `host` or `host:port`, sorted.
  private var targets: [String] = []
  private var neighbours: [PeerName: UnderlaySocketAddress] = [:]
  /// Connected neighbours not to remember: current or former dial targets, and forgotten peers.
  private var excluded: Set<PeerName> = []
  private var uptimeSeconds: Int = 0

  init() {}

  /// Discards `saved` if the targets differ, since they may lead to another cluster.
  init(_ saved: SavedPeers, targets: [String]) {
    self.targets = targets.sorted()
    guard saved.targets == self.targets else { return }
    for (name, address) in saved.addresses.prefix(Self.countMax) {
      guard let name = PeerName(name), let address = UnderlaySocketAddress(address) else {
        continue
      }
      entries[name] = Entry(address: address, isAwaited: true)
    }
  }

  var saved: SavedPeers {
    var saved = SavedPeers()
    for (name, entry) in entries { saved.addresses["\(name)"] = "\(entry.address)" }
    if !entries.isEmpty { saved.targets = targets }
    return saved
  }

  var peersToDial: [PeerName: UnderlaySocketAddress] {
    guard uptimeSeconds >= Self.fallbackDelaySeconds else { return [:] }
    return entries.filter(\.value.isAwaited).mapValues(\.address)
  }

  /// Call once per second.
  mutating func track(_ current: [PeerName: UnderlaySocketAddress], connectedTargets: Set<PeerName>)
  {
    uptimeSeconds += 1
    neighbours = current
    excluded = excluded.filter { current[$0] != nil }.union(connectedTargets)
    guard !targets.isEmpty, !current.isEmpty else { return }
    for (name, var entry) in entries {
      entry.absentSeconds += 1
      if !connectedTargets.isEmpty { entry.isAwaited = false }
      if let address = current[name] { entry = Entry(address: address) }
      let isKept: Bool = entry.absentSeconds <= Self.absentSecondsMax && !excluded.contains(name)
      entries[name] = isKept ? entry : nil
    }
    guard entries.count < Self.countMax else { return }
    let new: [PeerName] = current.keys.filter { entries[$0] == nil && !excluded.contains($0) }
    for name in new.sorted().prefix(Self.countMax - entries.count) {
      entries[name] = current[name].map { Entry(address: $0) }
    }
  }

  /// Forgets all peers if none of the former targets remains.
  mutating func setTargets(_ new: [String]) {
    if !targets.isEmpty, Set(targets).isDisjoint(with: new) { forget { _ in true } }
    targets = new.sorted()
  }

  mutating func forget(where isUnwanted: (UnderlayAddress) -> Bool) {
    entries = entries.filter { !isUnwanted($0.value.address.address) }
    excluded.formUnion(neighbours.filter { isUnwanted($0.value.address) }.keys)
  }
}
