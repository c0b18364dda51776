// SPDX-License-Identifier: Apache-2.0

import Inet

/// What is to be said on the channel `topology`, and when.
struct TopologyChannel: Sendable {
  /// Gossip that says nothing new as long as nobody is forgotten.
  var merged = SeenPayloads()
  /// Whom the next announcement is about, besides ourselves.
  private var announced: Set<PeerName> = []
  /// When changes are told; nil: there are none.
  private(set) var announceAt: MeshInstant?
  /// When they were told last.
  private var announcedAt: MeshInstant?
  /// When peers that are gone are looked for; nil: nothing changed.
  private(set) var collectAt: MeshInstant?
  /// Whom there is news of, with the neighbour that told it.
  private var heard: [PeerName: PeerName] = [:]
  /// Whose descriptions each neighbour has asked for.
  private var wanted: [PeerName: Set<PeerName>] = [:]
  /// Whom each neighbour is to hear of next.
  private var news: [PeerName: Set<PeerName>] = [:]
  /// When they do; nil: there is nothing to tell, or nobody who can take it.
  private(set) var updatesAt: MeshInstant?

  /// When something is to be done.
  var nextDeadline: MeshInstant? { announceAt.earlier(collectAt).earlier(updatesAt) }

  // MARK: About ourselves

  /// Something about us and these peers is to be told, together with what follows soon; what is
  /// urgent at once, but not more often than anything else.
  mutating func schedule(
    about names: some Sequence<PeerName>, isUrgent: Bool = false, now: MeshInstant
  ) {
    announced.formUnion(names)
    let usual = announceAt ?? now.advanced(by: MeshTiming.announcement)
    announceAt = usual
    guard isUrgent else { return }
    let earliest = announcedAt?.advanced(by: MeshTiming.announcement) ?? now
    announceAt = min(usual, max(now, earliest))
  }

  /// What is scheduled is told no later than `pause` after what was told last.
  mutating func expedite(pause: Duration, now: MeshInstant) {
    let earliest = max(now.advanced(by: .milliseconds(1)), announcedAt?.advanced(by: pause) ?? now)
    announceAt = announceAt.map { min($0, earliest) }
  }

  /// Whom to announce, if it is time.
  mutating func takeAnnouncement(now: MeshInstant) -> Set<PeerName>? {
    guard announceAt.isDue(now) else { return nil }
    announceAt = nil
    announcedAt = now
    defer { announced = [] }
    return announced
  }

  // MARK: About others

  /// Notes news that are to be passed on, in one message with what else comes until then: in a
  /// mesh that changes much, each peer would otherwise pass on every message of all.
  mutating func passOn(_ names: Set<PeerName>, from neighbour: PeerName, now: MeshInstant) {
    guard !names.isEmpty else { return }
    for name in names { heard[name] = neighbour }
    updatesAt = updatesAt ?? now.advanced(by: MeshTiming.news)
  }

  /// Whether there are news for which no neighbours were chosen yet.
  var hasHeardNews: Bool { !heard.isEmpty }

  /// The neighbours that are to hear something.
  var recipients: [PeerName] { Array(news.keys) }

  /// These neighbours are to hear the news, except what they have told themselves.
  mutating func share(among neighbours: [PeerName]) {
    for neighbour in neighbours {
      let names: [PeerName] = heard.compactMap { $0.value == neighbour ? nil : $0.key }
      if !names.isEmpty { news[neighbour, default: []].formUnion(names) }
    }
    heard = [:]
  }

  /// Notes whom neighbours are to hear of with the next news.
  mutating func collect(_ names: Set<PeerName>, for neighbours: [PeerName], now: MeshInstant) {
    guard !neighbours.isEmpty else { return }
    for neighbour in neighbours { news[neighbour, default: []].formUnion(names) }
    updatesAt = updatesAt ?? now.advanced(by: MeshTiming.news)
  }

  /// What neighbours are to hear now, by their names; those that cannot take it keep it for later.
  mutating func takeUpdates(
    except congested: Set<PeerName>
  ) -> [(neighbour: PeerName, names: Set<PeerName>)] {
    updatesAt = nil
    let ready = news.filter { !congested.contains($0.key) }
    for neighbour in ready.keys { news[neighbour] = nil }
    return ready.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
  }

  /// A neighbour can take something again.
  mutating func resume(_ neighbour: PeerName, now: MeshInstant) {
    if news[neighbour] != nil { updatesAt = now }
  }

  /// A neighbour asks for descriptions; however often, it is answered once for each input.
  mutating func recordWanted(_ names: [PeerName], by neighbour: PeerName) {
    guard wanted[neighbour]?.count ?? 0 < TopologyUpdate.peerCountMax else { return }
    wanted[neighbour, default: []].formUnion(names)
  }

  /// What neighbours have asked for, all by name.
  mutating func takeWanted() -> [(neighbour: PeerName, names: [PeerName])] {
    guard !wanted.isEmpty else { return [] }
    defer { wanted = [:] }
    return wanted.sorted { $0.key < $1.key }.map { ($0.key, $0.value.sorted()) }
  }

  /// Somebody is a neighbour no more.
  mutating func leave(_ neighbour: PeerName) { news[neighbour] = nil }

  // MARK: Peers that are gone

  /// An update came: soon somebody may be unreachable.
  mutating func scheduleCollection(now: MeshInstant) {
    collectAt = collectAt ?? now.advanced(by: MeshTiming.collection)
  }

  /// Peers that are gone are being looked for.
  mutating func collected() { collectAt = nil }
}
