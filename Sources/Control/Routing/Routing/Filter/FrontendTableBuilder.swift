// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet

/// Builds the frontend and return path section of `FilterTables`, with its hash index.
///
/// Changes are appended, and the section is rebuilt once half of it is garbage.
struct FrontendTableBuilder {
  /// The offset of `words` in the image.
  private(set) var start: Int = 0
  /// The encoded frontends, Maglev tables and return paths.
  private(set) var words: [UInt64] = []
  /// The hash index: two words per slot, with a load factor of at most 1/2.
  private(set) var slots: [UInt64] = []
  /// The keys in the hash index, as made by `FilterTables.key`.
  private(set) var keys: Set<UInt64> = []
  /// The frontends whose Maglev table exceeded the size limit.
  private(set) var withoutTable: [SocketAddress] = []

  /// The frontends currently encoded.
  private var tracked: [Frontend] = []
  /// The offset of each frontend's round-robin counter.
  private var counters: [UInt64: Int] = [:]
  private var paths = GatewayReturnPaths()
  /// The word range of each frontend or return path in the image.
  private var wordRanges: [UInt64: Range<Int>] = [:]
  /// Reference counts of the replica and ARP keys, which have no record.
  private var uses: [UInt64: Int32] = [:]
  private var maglevRanges: [MaglevTable: Range<Int>] = [:]
  /// The number of frontends that use each Maglev table.
  private var tableUses: [MaglevTable: Int] = [:]
  private var tableWordCount: Int = 0
  private var unusedWordCount: Int = 0

  /// The offsets of the frontends' round-robin counters.
  var roundRobinOffsets: [Int] { Array(counters.values) }

  /// Updates the section, located at `start`, to these frontends and paths. Maglev tables may use
  /// `room` words.
  mutating func track(_ wanted: [Frontend], _ paths: GatewayReturnPaths, at start: Int, room: Int) {
    if start != self.start || !update(to: wanted, room: room) {
      let old: FrontendTableBuilder = self
      self = FrontendTableBuilder()
      self.start = start
      let byKey = Dictionary(wanted.lazy.map { ($0.key, $0) }) { $1 }
      for frontend in wanted where byKey[frontend.key] == frontend {
        add(frontend, room: room, reusing: old)
      }
    }
    tracked = wanted
    guard paths != self.paths else { return }
    for (key, _) in self.paths.compiled { set(nil, for: key) }
    for (key, words) in paths.compiled { set(words, for: key) }
    self.paths = paths
  }

  /// Rewrites the frontends that changed. Returns false if the section must be rebuilt instead.
  private mutating func update(to wanted: [Frontend], room: Int) -> Bool {
    // Differing counts mean that frontends share a key, and only a rebuild finds the last one.
    guard counters.count == tracked.count else { return false }
    let (removed, added) = wanted.changedSlices(since: tracked)
    let before = Dictionary(removed.lazy.map { ($0.key, $0) }) { $1 }
    let after = Dictionary(added.lazy.map { ($0.key, $0) }) { $1 }
    let gone: [Frontend] = removed.filter { after[$0.key] != $0 }
    let new: [Frontend] = added.filter { before[$0.key] != $0 }
    for frontend in gone { remove(frontend) }
    for frontend in new { add(frontend, room: room, reusing: nil) }
    // When room is short, Maglev tables are budgeted in frontend order.
    if !withoutTable.isEmpty, (gone + new).contains(where: \.hashes) { return false }
    return counters.count == wanted.count && unusedWordCount * 2 <= words.count
  }

  private mutating func add(_ frontend: Frontend, room: Int, reusing old: FrontendTableBuilder?) {
    let compiled = frontend.compiled
    var own: [UInt64] = compiled.words
    if let table = compiled.table {
      if maglevRanges[table] == nil, tableWordCount + table.wordCount <= room {
        maglevRanges[table] = append(old?.words(of: table) ?? table.words)
        tableWordCount += table.wordCount
      }
      if tableUses[table] == 0 { unusedWordCount -= maglevRanges[table]?.count ?? 0 }
      tableUses[table, default: 0] += 1
      own[frontend.tableWord] = pair(table.width, maglevRanges[table]?.lowerBound ?? 0)
      if maglevRanges[table] == nil { withoutTable.append(frontend.address) }
    }
    set(own, for: frontend.key)
    counters[frontend.key] = wordRanges[frontend.key].map { $0.lowerBound + 2 }
    for key in frontend.furtherKeys {
      uses[key, default: 0] += 1
      renewSlot(of: key)
    }
  }

  private mutating func remove(_ frontend: Frontend) {
    if frontend.hashes, let table: MaglevTable = frontend.compiled.table {
      tableUses[table]? -= 1
      if tableUses[table] == 0 { unusedWordCount += maglevRanges[table]?.count ?? 0 }
    }
    counters[frontend.key] = nil
    set(nil, for: frontend.key)
    for key in frontend.furtherKeys {
      uses[key] = uses[key].flatMap { $0 > 1 ? $0 - 1 : nil }
      renewSlot(of: key)
    }
  }

  private func words(of table: MaglevTable) -> [UInt64]? {
    maglevRanges[table].map { Array(words[$0.lowerBound - start..<$0.upperBound - start]) }
  }

  private mutating func append(_ more: [UInt64]) -> Range<Int> {
    words += more
    return start + words.count - more.count..<start + words.count
  }

  private mutating func set(_ own: [UInt64]?, for key: UInt64) {
    unusedWordCount += wordRanges[key]?.count ?? 0
    wordRanges[key] = own.map { append($0) }
    renewSlot(of: key)
  }

  // MARK: The hash table

  private var mask: Int { slots.count / 2 - 1 }

  /// Returns a key's slot, or the empty slot for inserting it.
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
    guard let place = wordRanges[key]?.lowerBound ?? (uses[key] == nil ? nil : 1) else {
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

  /// Empties a slot and reinserts the rest of its probe sequence.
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

  /// Whether the algorithm uses a Maglev table.
  fileprivate var hashes: Bool { choice == .connectionHash || choice == .clientHash }

  /// The hash index keys of the replicas and of the ARP responder.
  fileprivate var furtherKeys: [UInt64] {
    replicas.map { FilterTables.key(of: $0.address, transport: transport) }
      + (answersARP
        ? [FilterTables.key(of: SocketAddress(address.address, port: 0), transport: 0)] : [])
  }
}
