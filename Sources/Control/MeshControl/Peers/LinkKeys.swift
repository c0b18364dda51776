// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import ControlTypes
internal import Forwarding
internal import Inet
internal import Logging
internal import Mesh
internal import Sealing

/// The keys of sealed links: where the data plane keeps them, which it may forget, and when
/// neighbours may hear of new ones.
struct LinkKeys {
  /// Where the data plane keeps a key, and for which link.
  private struct InstalledKey {
    let link: MeshTableState.Link.Name
    let number: UInt16
  }

  private let dependencies: Dependencies
  private var places: [FrameKey: InstalledKey] = [:]
  /// Keys that are not to be used any more, with the generation from which on no snapshot names
  /// them; nil: the published one may.
  private var retired: [(place: InstalledKey, generation: UInt64?)] = []
  /// What was done with keys that are gone, by link.
  private var pastCounts: [MeshTableState.Link.Name: KeyCounts] = [:]
  /// What the machine waits for before it tells neighbours of keys; nil: for nothing.
  private var wait: KeyInstallBarrier?
  /// When it is looked again how far that is.
  private var checkAt: MeshInstant?
  /// Whether there was no room for a key.
  private(set) var areMissing = false
  /// Whether the underlay's program knows the sealed packets that are for us.
  private var areIdentifiersTold = true

  init(_ dependencies: Dependencies) { self.dependencies = dependencies }

  /// Where the data plane keeps each key.
  var numbers: [FrameKey: UInt16] { places.mapValues(\.number) }

  /// When `readers(published:oldest:)` wants to be called again; nil: after the next publication.
  var deadline: MeshInstant? { checkAt }

  /// Whether it is to be found out which snapshots are in use.
  var areReadersWanted: Bool { wait != nil || !retired.isEmpty }

  /// Gives the data plane the keys there are, and has it forget the others when it can.
  mutating func track(_ neighbours: [MeshForwarding.Neighbour]) {
    var wanted: [FrameKey: MeshTableState.Link.Name] = [:]
    for neighbour in neighbours {
      for overlay in neighbour.overlays {
        let security = neighbour.link(by: overlay)?.security
        for key in (security?.openings ?? []) + [security?.sealing].compactMap(\.self) {
          wanted[key] = MeshTableState.Link.Name(peer: neighbour.name, overlay: Overlay(overlay))
        }
      }
    }
    for (key, place) in places where wanted[key] == nil {
      places[key] = nil
      retired.append((place, nil))
    }
    var refused: PeerName?
    for (key, link) in wanted where places[key] == nil {
      if let number = dependencies.engine.addKey(key) {
        places[key] = InstalledKey(link: link, number: number)
        wait?.begin()
      } else {
        refused = link.peer
      }
    }
    if let refused, !areMissing {
      dependencies.logger.error(
        "cannot send frames to peer",
        metadata: ["peer": "\(refused)", "problem": "too many encrypted connections"])
    }
    areMissing = refused != nil
    let links = Set(
      neighbours.flatMap { neighbour in
        neighbour.overlays.map {
          MeshTableState.Link.Name(peer: neighbour.name, overlay: Overlay($0))
        }
      })
    pastCounts = pastCounts.filter { links.contains($0.key) }
  }

  // MARK: When neighbours hear of keys

  /// The machine has something to tell about keys, as soon as all workers work with them.
  mutating func await() {
    if wait == nil { wait = KeyInstallBarrier() }
    wait?.begin()
  }

  /// The underlay's program knows the sealed packets that are for us, or does not.
  mutating func recordIdentifiers(areTold: Bool) { areIdentifiersTold = areTold }

  /// Zeroes keys that no worker can come across any more; says whether neighbours may hear of the
  /// new ones now.
  ///
  /// In use are the snapshot `published`, nil while changes wait for room, and all since `oldest`.
  mutating func readers(published: UInt64?, oldest: UInt64, at now: MeshInstant) -> Bool {
    checkAt = nil
    guard let published else { return false }
    forgetRetired(published: published, oldest: oldest)
    guard wait != nil else { return false }
    _ = wait?.publish(published, now: now)
    let state = wait?.state(
      oldestRead: oldest, areIdentifiersTold: areIdentifiersTold, now: now)
    switch state {
    case .waiting?, nil:
      checkAt = now.advanced(by: KeyInstallBarrier.pause)
      return false
    case .late(let reason)?:
      dependencies.logger.warning("keys announced early", metadata: ["problem": "\(reason)"])
    case .over?: break
    }
    // Those that there was no room for are tried again once a second, and published.
    wait = areMissing ? KeyInstallBarrier() : nil
    return true
  }

  private mutating func forgetRetired(published: UInt64, oldest: UInt64) {
    for index in retired.indices where retired[index].generation == nil {
      retired[index].generation = published
    }
    for (place, generation) in retired where generation.map({ $0 <= oldest }) ?? false {
      pastCounts[place.link, default: KeyCounts()].add(
        dependencies.engine.counts(ofKey: place.number))
      dependencies.engine.removeKey(place.number)
    }
    retired.removeAll { entry in entry.generation.map { $0 <= oldest } ?? false }
  }

  // MARK: Reports

  /// Whether a key that opens what comes has nearly no numbers left: a thousandth of those there
  /// are was used, or fewer.
  func isNearlyUsed(_ key: FrameKey) -> Bool {
    guard key.suite != .secretbox, let place = places[key] else { return false }
    let limit: UInt64 = key.layout == .sleeve ? 1 << 44 : 1 << 48
    return dependencies.engine.counts(ofKey: place.number).newestNumber > limit
  }

  /// What was done with all keys of a link since the connection began.
  func counts(of link: MeshTableState.Link.Name) -> KeyCounts {
    var counts = pastCounts[link] ?? KeyCounts()
    let all = Array(places.values) + retired.map(\.place)
    for place in all where place.link == link {
      counts.add(dependencies.engine.counts(ofKey: place.number))
    }
    return counts
  }
}
