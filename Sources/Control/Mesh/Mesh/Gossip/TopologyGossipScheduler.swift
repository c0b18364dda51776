// SPDX-License-Identifier: Apache-2.0

import Inet

/// Batches and schedules outgoing topology gossip.
struct TopologyGossipScheduler: Sendable {
  /// Payloads already merged, which can be skipped until a peer is removed.
  var merged = GossipDeduplicationCache()
  /// The minimum batching delay while the host is overloaded.
  var backoff: Duration = .zero
  /// The other peers to include in the next announcement.
  private var announced: Set<PeerName> = []
  /// When to announce local topology changes, or nil if there are none.
  private(set) var announceAt: MeshInstant?
  private var announcedAt: MeshInstant?
  /// When to garbage-collect unreachable peers, if scheduled.
  private(set) var collectAt: MeshInstant?
  /// Peers with updates to relay, each mapped to the neighbour that sent the update.
  private var senderOfUpdate: [PeerName: PeerName] = [:]
  /// The peer descriptions that each neighbour has requested.
  private var wanted: [PeerName: Set<PeerName>] = [:]
  /// The peer descriptions queued for each neighbour.
  private var news: [PeerName: Set<PeerName>] = [:]
  /// When to send queued updates; nil if there are none or all recipients are congested.
  private(set) var updatesAt: MeshInstant?

  var nextDeadline: MeshInstant? { announceAt.earlier(collectAt).earlier(updatesAt) }

  // MARK: Local announcements

  /// Schedules a batched announcement of this host and the given peers. An urgent one skips the
  /// batching delay but not the rate limit.
  mutating func schedule(
    about names: some Sequence<PeerName>, isUrgent: Bool = false, now: MeshInstant
  ) {
    announced.formUnion(names)
    let usual = announceAt ?? now.advanced(by: max(MeshTiming.announcement, backoff))
    announceAt = usual
    guard isUrgent else { return }
    let earliest = announcedAt?.advanced(by: MeshTiming.announcement) ?? now
    announceAt = min(usual, max(now, earliest))
  }

  /// Brings a scheduled announcement forward to at most `pause` after the previous one.
  mutating func expedite(pause: Duration, now: MeshInstant) {
    let pause: Duration = max(pause, backoff)
    let earliest = max(now.advanced(by: .milliseconds(1)), announcedAt?.advanced(by: pause) ?? now)
    announceAt = announceAt.map { min($0, earliest) }
  }

  /// Returns the peers to announce, if an announcement is due.
  mutating func takeAnnouncement(now: MeshInstant) -> Set<PeerName>? {
    guard announceAt.isDue(now) else { return nil }
    announceAt = nil
    announcedAt = now
    defer { announced = [] }
    return announced
  }

  // MARK: Relayed updates

  /// Queues received updates for relaying in a batch, so that a busy mesh does not relay every
  /// message.
  mutating func passOn(_ names: Set<PeerName>, from neighbour: PeerName, now: MeshInstant) {
    guard !names.isEmpty else { return }
    for name in names { senderOfUpdate[name] = neighbour }
    updatesAt = updatesAt ?? now.advanced(by: max(MeshTiming.news, backoff))
  }

  /// Whether any received updates still need recipients.
  var hasUpdatesToRelay: Bool { !senderOfUpdate.isEmpty }

  /// The neighbours with queued updates.
  var recipients: [PeerName] { Array(news.keys) }

  /// Queues received updates for these neighbours, except for each update's sender.
  mutating func share(among neighbours: [PeerName]) {
    for neighbour in neighbours {
      let names: [PeerName] = senderOfUpdate.compactMap { $0.value == neighbour ? nil : $0.key }
      if !names.isEmpty { news[neighbour, default: []].formUnion(names) }
    }
    senderOfUpdate = [:]
  }

  /// Queues peer descriptions for the next batch to these neighbours.
  mutating func collect(_ names: Set<PeerName>, for neighbours: [PeerName], now: MeshInstant) {
    guard !neighbours.isEmpty else { return }
    for neighbour in neighbours { news[neighbour, default: []].formUnion(names) }
    updatesAt = updatesAt ?? now.advanced(by: MeshTiming.news)
  }

  /// Removes and returns the updates queued for uncongested neighbours, sorted by neighbour.
  mutating func takeUpdates(
    except congested: Set<PeerName>
  ) -> [(neighbour: PeerName, names: Set<PeerName>)] {
    updatesAt = nil
    let ready = news.filter { !congested.contains($0.key) }
    for neighbour in ready.keys { news[neighbour] = nil }
    return ready.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
  }

  /// Resumes sending to a neighbour that is no longer congested.
  mutating func resume(_ neighbour: PeerName, now: MeshInstant) {
    if news[neighbour] != nil { updatesAt = now }
  }

  /// Records a request for peer descriptions. Repeated requests within one input are coalesced.
  mutating func recordWanted(_ names: [PeerName], by neighbour: PeerName) {
    guard wanted[neighbour]?.count ?? 0 < TopologyUpdate.peerCountMax else { return }
    wanted[neighbour, default: []].formUnion(names)
  }

  /// Removes and returns the pending description requests, sorted by name.
  mutating func takeWanted() -> [(neighbour: PeerName, names: [PeerName])] {
    guard !wanted.isEmpty else { return [] }
    defer { wanted = [:] }
    return wanted.sorted { $0.key < $1.key }.map { ($0.key, $0.value.sorted()) }
  }

  mutating func leave(_ neighbour: PeerName) { news[neighbour] = nil }

  // MARK: Garbage collection

  /// Schedules garbage collection, as an update may have made peers unreachable.
  mutating func scheduleCollection(now: MeshInstant) {
    collectAt = collectAt ?? now.advanced(by: max(MeshTiming.collection, backoff))
  }

  /// Clears the garbage collection timer.
  mutating func collected() { collectAt = nil }
}
