// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet

/// The words of `FilterTables` for frontends and return paths, and the hash table that finds them.
///
/// It is kept from one image to the next. What has changed is appended, and what that replaces lies
/// unused until it is half of all.
struct FrontendTableBuilder {
  /// The place of `words` in an image.
  private(set) var start: Int = 0
  /// Frontends, their tables of Maglev, and return paths.
  private(set) var words: [UInt64] = []
  /// The hash table, two words for each slot; at most half of them are taken.
  private(set) var slots: [UInt64] = []
  /// Those in it, by `FilterTables.key`.
  private(set) var keys: Set<UInt64> = []
  /// Frontends for whose table of Maglev there was no room.
  private(set) var withoutTable: [SocketAddress] = []

  private var frontends: [UInt64: Frontend] = [:]
  private var paths = ReturnPaths()
  /// Where the words of a frontend or return path are in an image.
  private var places: [UInt64: Range<Int>] = [:]
  /// How many frontends need a key that leads nowhere: of a replica, or for ARP.
  private var uses: [UInt64: Int32] = [:]
  private var tables: [MaglevTable: Range<Int>] = [:]
  private var unusedCount: Int = 0

  /// The places of the words that count the connections of frontends.
  var turnPlaces: [Int] { frontends.keys.compactMap { places[$0].map { $0.lowerBound + 2 } } }

  /// Becomes these, for an image in which it begins at `start`; tables of Maglev get `room` words.
  mutating func track(_ wanted: [Frontend], _ paths: ReturnPaths, at start: Int, room: Int) {
    let byKey = Dictionary(wanted.lazy.map { ($0.key, $0) }) { $1 }
    var gone: [Frontend] = frontends.values.filter { byKey[$0.key] != $0 }
    var new: [Frontend] = wanted.filter { frontends[$0.key] != $0 && byKey[$0.key] == $0 }
    let old: FrontendTableBuilder?
    // Tables of Maglev are shared, and have their room in the order of the frontends.
    if start != self.start || unusedCount * 2 > words.count
      || (gone + new).contains(where: \.hashes)
    {
      old = self
      self = FrontendTableBuilder()
      self.start = start
      (gone, new) = ([], wanted.filter { byKey[$0.key] == $0 })
    } else {
      old = nil
    }
    for frontend in gone { remove(frontend) }
    var room: Int = room
    for frontend in new { add(frontend, room: &room, reusing: old) }
    guard paths != self.paths else { return }
    for (key, _) in self.paths.compiled { set(nil, for: key) }
    for (key, words) in paths.compiled { set(words, for: key) }
    self.paths = paths
  }

  private mutating func add(
    _ frontend: Frontend, room: inout Int, reusing old: FrontendTableBuilder?
  ) {
    let compiled = frontend.compiled
    var own: [UInt64] = compiled.words
    if let table = compiled.table {
      if tables[table] == nil, table.wordCount <= room {
        tables[table] = append(old?.words(of: table) ?? table.words)
        room -= table.wordCount
      }
      own[frontend.tableWord] = pair(table.width, tables[table]?.lowerBound ?? 0)
      if tables[table] == nil { withoutTable.append(frontend.address) }
    }
    frontends[frontend.key] = frontend
    set(own, for: frontend.key)
    for key in frontend.furtherKeys {
      uses[key, default: 0] += 1
      renewSlot(of: key)
    }
  }

  private mutating func remove(_ frontend: Frontend) {
    frontends[frontend.key] = nil
    set(nil, for: frontend.key)
    for key in frontend.furtherKeys {
      uses[key] = uses[key].flatMap { $0 > 1 ? $0 - 1 : nil }
      renewSlot(of: key)
    }
  }

  private func words(of table: MaglevTable) -> [UInt64]? {
    tables[table].map { Array(words[$0.lowerBound - start..<$0.upperBound - start]) }
  }

  private mutating func append(_ more: [UInt64]) -> Range<Int> {
    words += more
    return start + words.count - more.count..<start + words.count
  }

  private mutating func set(_ own: [UInt64]?, for key: UInt64) {
    unusedCount += places[key]?.count ?? 0
    places[key] = own.map { append($0) }
    renewSlot(of: key)
  }

  // MARK: The hash table

  private var mask: Int { slots.count / 2 - 1 }

  /// Where a key is, or would be put.
  private func slot(of key: UInt64) -> Int {
    var slot: Int = FilterTables.home(of: key) & mask
    while slots[slot * 2] != key, slots[slot * 2] != 0 { slot = (slot + 1) & mask }
    return slot
  }

  private mutating func put(_ key: UInt64, _ value: UInt64) {
    let slot: Int = slot(of: key)
    (slots[slot * 2], slots[slot * 2 + 1]) = (key, value)
  }

  private mutating func renewSlot(of key: UInt64) {
    guard let place = places[key]?.lowerBound ?? (uses[key] == nil ? nil : 1) else {
      if keys.remove(key) != nil { clear(slot(of: key)) }
      return
    }
    keys.insert(key)
    if keys.count * 4 > slots.count {
      let old: [UInt64] = slots
      slots = Array(repeating: 0, count: max(old.count * 2, 8))
      for index in stride(from: 0, to: old.count, by: 2) where old[index] != 0 {
        put(old[index], old[index + 1])
      }
    }
    put(key, UInt64(place))
  }

  /// A search ends at an empty slot, so the keys behind it are put in again.
  private mutating func clear(_ first: Int) {
    (slots[first * 2], slots[first * 2 + 1]) = (0, 0)
    var slot: Int = (first + 1) & mask
    while slots[slot * 2] != 0 {
      let (key, value) = (slots[slot * 2], slots[slot * 2 + 1])
      (slots[slot * 2], slots[slot * 2 + 1]) = (0, 0)
      put(key, value)
      slot = (slot + 1) & mask
    }
  }
}

extension Frontend {
  fileprivate var key: UInt64 { FilterTables.key(of: address, transport: transport) }

  /// Whether it may have a table of Maglev.
  fileprivate var hashes: Bool { choice == .connectionHash || choice == .clientHash }

  /// Those of its replicas, and the one by which ARP is answered.
  fileprivate var furtherKeys: [UInt64] {
    replicas.map { FilterTables.key(of: $0.address, transport: transport) }
      + (answersARP
        ? [FilterTables.key(of: SocketAddress(address.address, port: 0), transport: 0)] : [])
  }
}
