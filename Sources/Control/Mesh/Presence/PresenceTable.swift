// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The state of every other host, and its age. Times are monotonic, and nothing is stored, so an
/// absence counts only while this daemon runs.
public struct PresenceTable: Equatable, Sendable {
  public enum State: Sendable {
    /// In the mesh topology, directly or through other peers.
    case connected
    /// The daemon is down or upgrading, but the host's containers remain reachable.
    case restarting
    case absent
  }

  private struct Entry: Equatable {
    /// When the host entered its state.
    var changed: Duration
    /// When the host was last connected; nil if it never was.
    var lastContact: Duration?
    /// When frames ceased to reach the host; nil while they do.
    var outageStart: Duration?
    let created: Duration
  }

  /// How long a retirement is remembered, and an absent host that no source expects.
  private static let memory: Duration = .seconds(7200)
  /// How long a connected host has to leave after its retirement. Exceeds a session's timeout.
  private static let leavingTimeout: Duration = .seconds(90)
  private static let retiredCountMax: Int = 1024

  /// The connected peers, without limited hosts.
  public private(set) var connected: Set<PeerName> = []
  public private(set) var restarting: Set<PeerName> = []
  /// The peers that have stopped answering under traffic, although they may still be connected.
  public private(set) var silent: Set<PeerName> = []
  /// The peers that frames reach, whether or not their daemons run.
  private var reached: Set<PeerName> = []
  /// The UIDs of the connected limited hosts; empty on a limited host.
  public private(set) var limited: [PeerName: UInt64] = [:]
  /// The hosts that may own no ranges or records: removed hosts, and other hosts that are limited.
  public private(set) var removed: Set<PeerName> = []
  /// The hosts that count in no majority. May include this host.
  public private(set) var ephemeral: Set<PeerName> = []
  /// The hosts that own a part of any address ring; nil until known. May include this host.
  public private(set) var rangeOwners: Set<PeerName>?
  /// The hosts that have borrowed addresses.
  public private(set) var borrowers: Set<PeerName> = []
  private var expected: [PresenceInput.Source: Set<PeerName>] = [:]
  private var entries: [PeerName: Entry] = [:]
  /// When each host was retired.
  private var retired: [PeerName: Duration] = [:]
  /// Until when the retirement of each connected host applies.
  private var leaving: [PeerName: Duration] = [:]

  private let isOnLimitedHost: Bool

  public init(isOnLimitedHost: Bool = false) { self.isOnLimitedHost = isOnLimitedHost }

  // MARK: Reading

  /// Unlike `connected`, this covers limited hosts.
  public func state(of host: PeerName) -> State {
    if connected.contains(host) || limited[host] != nil { return .connected }
    return restarting.contains(host) ? .restarting : .absent
  }

  /// The peers that are connected or restarting, without limited hosts.
  public var present: Set<PeerName> { connected.union(restarting) }

  public func isPresent(_ peer: PeerName) -> Bool {
    connected.contains(peer) || restarting.contains(peer)
  }

  /// The connected peers that have not stopped answering.
  public var living: Set<PeerName> { connected.subtracting(silent) }

  /// Whether frames are expected to reach a peer's containers.
  public func forwards(_ peer: PeerName) -> Bool {
    !silent.contains(peer) && (connected.contains(peer) || reached.contains(peer))
  }

  /// For how long `forwards` has been false for each known host.
  public func outages(at now: Duration) -> [PeerName: Duration] {
    entries.compactMapValues { entry in entry.outageStart.map { now - $0 } }
  }

  /// For how long a host has been in its state; zero for an unknown host.
  public func age(of host: PeerName, at now: Duration) -> Duration {
    now - (entries[host]?.changed ?? retired[host] ?? now)
  }

  /// When a host was last connected, first expected or retired; nil if connected or unknown.
  public func missedSince(_ host: PeerName) -> Duration? {
    guard state(of: host) != .connected else { return nil }
    return entries[host].map { $0.lastContact ?? $0.created } ?? retired[host]
  }

  /// The time since `missedSince`; zero for a connected or unknown host.
  public func absence(of host: PeerName, at now: Duration) -> Duration {
    now - (missedSince(host) ?? now)
  }

  /// Whether a host is connected, or has been since this daemon started.
  public func wasConnected(_ host: PeerName) -> Bool { entries[host]?.lastContact != nil }

  /// Whether a host was retired recently, and has not come back.
  public func isRetired(_ host: PeerName) -> Bool { retired[host] != nil }

  /// Whether a host was removed or retired. Nothing may wait for such a host.
  public func isGone(_ host: PeerName) -> Bool { removed.contains(host) || isRetired(host) }

  /// Whether the addresses of a host's containers are still reserved for that host; nil if the
  /// owners of the ranges are not known yet.
  public func holdsAddresses(_ host: PeerName) -> Bool? {
    if isGone(host) { return false }
    // A limited host does not see the members' rings.
    if isOnLimitedHost { return expected[.roster]?.contains(host) }
    return borrowers.contains(host) || ephemeral.contains(host) ? true : rangeOwners?.contains(host)
  }

  // MARK: Writing

  /// Returns nil if the input has changed nothing.
  public mutating func apply(_ input: PresenceInput, at now: Duration) -> PresenceChange? {
    let previous: PresenceTable = self
    let hosts: [PeerName] = record(input, at: now)
    for host in hosts { updateEntry(of: host, from: previous.state(of: host), at: now) }
    let found: [PeerName] = if case .found(let peers) = input { peers } else { [] }
    guard !found.isEmpty || self != previous else { return nil }
    let ended: [PeerName] = hosts.filter { isRetired($0) && !previous.isRetired($0) }
    if retired.count > Self.retiredCountMax {
      let oldestFirst = retired.sorted { ($0.value, $0.key) < ($1.value, $1.key) }
      for (host, _) in oldestFirst.dropLast(Self.retiredCountMax / 2) { retired[host] = nil }
    }
    return PresenceChange(
      table: self, previous: previous, found: found,
      lost: hosts.filter { previous.connected.contains($0) && !connected.contains($0) },
      forgotten: hosts.filter { previous.isPresent($0) && !isPresent($0) }, retired: ended)
  }

  /// Returns the hosts whose entries may have to change.
  private mutating func record(_ input: PresenceInput, at now: Duration) -> [PeerName] {
    switch input {
    case .found(let peers):
      connected.formUnion(peers)
      restarting.subtract(peers)
      return peers
    case .restarting(let peers):
      connected.subtract(peers)
      restarting.formUnion(peers.filter { !isRetired($0) })
      return peers
    case .forgotten(let peers):
      connected.subtract(peers)
      restarting.subtract(peers)
      return peers
    case .paths(let nowReached, let nowSilent):
      defer { (reached, silent) = (nowReached, nowSilent) }
      return reached.symmetricDifference(nowReached).union(silent.symmetricDifference(nowSilent))
        .sorted()
    case .limited(let uids):
      defer { limited = uids }
      return Set(limited.keys).symmetricDifference(uids.keys).sorted()
    case .retired(let hosts):
      for host in hosts where !isRetired(host) { leaving[host] = now + Self.leavingTimeout }
      return hosts
    case .expected(let hosts, let source):
      expected[source] = hosts
      return hosts.filter { entries[$0] == nil }.sorted()
    case .removed(let hosts): removed = hosts
    case .ephemeral(let hosts): ephemeral = hosts
    case .rangeOwners(let hosts): rangeOwners = hosts
    case .borrowers(let hosts): borrowers = hosts
    case .minute: return prune(at: now)
    }
    return []
  }

  private mutating func updateEntry(of host: PeerName, from former: State, at now: Duration) {
    let state: State = state(of: host)
    if state == .connected {
      retired[host] = nil
    } else if let end: Duration = leaving.removeValue(forKey: host), now <= end {
      restarting.remove(host)
      (retired[host], entries[host]) = (now, nil)
    }
    guard !isRetired(host) else { return }
    var entry: Entry = entries[host] ?? Entry(changed: now, created: now)
    if state != former {
      entry.changed = now
      if state == .connected || former == .connected { entry.lastContact = now }
    }
    entry.outageStart = forwards(host) ? nil : entry.outageStart ?? now
    entries[host] = entry
  }

  /// Returns the expected hosts that lack an entry, as after the end of a retirement.
  private mutating func prune(at now: Duration) -> [PeerName] {
    let needed = Set<PeerName>(expected.values.joined())
    leaving = leaving.filter { now <= $1 }
    retired = retired.filter { now - $1 < Self.memory }
    entries = entries.filter {
      state(of: $0) != .absent || needed.contains($0) || now - $1.changed < Self.memory
    }
    return needed.filter { entries[$0] == nil }.sorted()
  }
}
