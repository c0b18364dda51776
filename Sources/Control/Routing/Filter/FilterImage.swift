// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet

/// Makes the words of `FilterTables`; compiles only what it has not compiled the time before.
///
/// Equal groups of rules and equal tables of Maglev are in it once.
struct FilterImage {
  /// Words that are put together only in the memory that workers read.
  private struct Draft {
    var head: [UInt64]
    var pieces: [[UInt64]] = []
    var count: Int

    /// Returns their place.
    mutating func append(_ words: [UInt64]) -> Int {
      defer { count += words.count }
      pieces.append(words)
      return count
    }
  }

  /// For rules for which no other number is left.
  static let sharedNumber: UInt16 = UInt16(ConnectionTable.ruleCount - 1)

  /// Words of all tables of Maglev together: 32 MiB.
  var maglevWordCountMax: Int = 4 << 20
  /// Gives memory for a number of words.
  var allocate: (Int) -> WordMemory? = { try? WordMemory(count: $0) }

  /// What the next image is to have beside filters and frontends.
  var returnPaths: ReturnPaths = ReturnPaths()

  /// By the name of each rule that refuses; those without one share the last number.
  private(set) var numbers: [String: UInt16] = [:]
  /// By `FilterTables.key`.
  private(set) var targets: [UInt64: Int] = [:]
  /// Frontends for whose table of Maglev there was no room.
  private(set) var withoutTable: [SocketAddress] = []
  /// Whether memory was short, so that the last image is not what was asked for.
  private(set) var isMakeshift: Bool = false

  private var classifiers: [[RuleGroup]: [UInt64]] = [:]
  private var frontends: [Frontend: (words: [UInt64], table: MaglevTable?)] = [:]
  private var tables: [MaglevTable: [UInt64]] = [:]
  /// The filters of the last image that was what was asked for.
  private var written: [PortIndex: PortFilter] = [:]
  /// Numbers go round, so that what workers still count is not put down to another rule.
  private var lastNumber: UInt16 = 0

  /// The next image; nil if the last one is to stay.
  ///
  /// Without memory for it the last one stays only if no filter is new or has changed. Otherwise
  /// all directions that have rules are closed, which takes next to none.
  mutating func memory(
    of filters: [PortIndex: PortFilter], at stations: [PortIndex: MACAddress], _ wanted: [Frontend],
    version: UInt64
  ) -> WordMemory? {
    var next: FilterImage = self
    if let memory = next.write(filters, stations, wanted, version) {
      (next.written, next.isMakeshift) = (filters, false)
      self = next
      return memory
    }
    guard filters.contains(where: { written[$0.key] != $0.value }) else { return nil }
    let refusal: RuleList = [FilterRule("no memory for rules", admits: false)]
    let closed = filters.mapValues {
      PortFilter(sharing: $0.ingress.isEmpty ? [] : refusal, $0.egress.isEmpty ? [] : refusal)
    }
    (written, isMakeshift) = ([:], true)
    return write(closed, stations, wanted, version) ?? write(closed, stations, [], version)
  }

  /// No image is in use any more.
  mutating func clear() {
    (classifiers, frontends, tables, written) = ([:], [:], [:], [:])
    (targets, withoutTable, isMakeshift) = ([:], [], false)
  }

  private mutating func write(
    _ filters: [PortIndex: PortFilter], _ stations: [PortIndex: MACAddress], _ wanted: [Frontend],
    _ version: UInt64
  ) -> WordMemory? {
    let portCount = filters.keys.map { Int($0.number) + 1 }.max() ?? 0
    var head = [UInt64](repeating: 0, count: FilterTables.Head.ports.rawValue + portCount * 2)
    head[FilterTables.Head.version.rawValue] = version
    head[FilterTables.Head.portCount.rawValue] = UInt64(portCount)
    for port in filters.keys {
      head[FilterTables.Head.ports.rawValue + Int(port.number) * 2 + 1] = stations[port]?.bits ?? 0
    }
    var draft: Draft = Draft(head: head, count: head.count)
    append(filters, to: &draft)
    append(wanted, firstTurn: version, to: &draft)
    for (key, words) in returnPaths.compiled { targets[key] = draft.append(words) }
    if !targets.isEmpty { appendTargets(to: &draft) }
    guard let memory = allocate(draft.count) else { return nil }
    for (index, word) in ([draft.head] + draft.pieces).joined().enumerated() {
      memory.words[index] = word
    }
    return memory
  }

  // MARK: Rules

  private mutating func append(_ filters: [PortIndex: PortFilter], to draft: inout Draft) {
    let lists: Set<RuleList> = Set(filters.values.flatMap { [$0.ingress, $0.egress] })
    let runs: [[RuleGroup]] = Self.runs(of: lists)
    number(Set(runs.joined().flatMap { $0.rules.filter { !$0.admits }.map(\.name) }))
    let (known, numbers) = (classifiers, numbers)
    func decision(_ rule: FilterRule) -> UInt64 {
      rule.admits ? 0 : UInt64(numbers[rule.name] ?? Self.sharedNumber)
    }
    // By the first group of each run, with its decision for what is not IPv4.
    var starts: [RuleGroup: (place: Int, other: UInt64?)] = [:]
    classifiers = [:]
    for run in runs {
      let rules: [FilterRule] = run.flatMap(\.rules)
      let compiled: [UInt64] = known[run] ?? Classifier(rules, decision: decision).words
      classifiers[run] = compiled
      let other: UInt64? = rules.first { $0.peers == nil && $0.ports == nil }.map(decision)
      starts[run[0]] = (draft.append(compiled), other)
    }
    var places: [RuleList: Int] = [:]
    for list in lists where !list.isEmpty {
      let own = list.groups.compactMap { starts[$0] }
      let other: UInt64 = own.compactMap(\.other).first ?? 0
      places[list] = draft.append([pair(own.count, Int(other))] + own.map { UInt64($0.place) })
    }
    for (port, filter) in filters {
      draft.head[FilterTables.Head.ports.rawValue + Int(port.number) * 2] = pair(
        places[filter.ingress] ?? 0, places[filter.egress] ?? 0)
    }
  }

  /// What is to be one classifier each; every group is in one of them.
  ///
  /// Groups that only ever come one after the other are joined, so that many small policies cost a
  /// new connection few searches.
  private static func runs(of lists: Set<RuleList>) -> [[RuleGroup]] {
    var next: [RuleGroup: Set<RuleGroup?>] = [:]
    var previous: [RuleGroup: Set<RuleGroup?>] = [:]
    for groups in lists.map(\.groups) {
      for (index, group) in groups.enumerated() {
        next[group, default: []].insert(index + 1 < groups.count ? groups[index + 1] : nil)
        previous[group, default: []].insert(index > 0 ? groups[index - 1] : nil)
      }
    }
    var (runs, seen, room): ([[RuleGroup]], Set<RuleGroup>, Int) = ([], [], 0)
    for group in lists.flatMap(\.groups) where seen.insert(group).inserted {
      if let last = runs.last?.last, group.rules.count <= room, next[last] == [group],
        previous[group] == [last]
      {
        runs[runs.count - 1].append(group)
      } else {
        runs.append([group])
        room = RuleGroup.ruleCountMax
      }
      room -= group.rules.count
    }
    return runs
  }

  private mutating func number(_ names: Set<String>) {
    numbers = numbers.filter { names.contains($0.key) }
    var used = Set(numbers.values)
    for name in names.sorted() where numbers[name] == nil && used.count < Self.sharedNumber - 1 {
      repeat {
        lastNumber = lastNumber % (Self.sharedNumber - 1) + 1
      } while used.contains(lastNumber)
      used.insert(lastNumber)
      numbers[name] = lastNumber
    }
  }

  // MARK: Frontends

  /// Not always the same replica has the first turn, as changes may be as many as connections.
  private mutating func append(_ wanted: [Frontend], firstTurn: UInt64, to draft: inout Draft) {
    let (known, knownTables) = (frontends, tables)
    (frontends, tables, targets, withoutTable) = ([:], [:], [:], [])
    for one in wanted {
      for replica in one.replicas {
        targets[FilterTables.key(of: replica.address, transport: one.transport)] = 1
      }
      guard one.answersARP else { continue }
      targets[FilterTables.key(of: SocketAddress(one.address.address, port: 0), transport: 0)] = 1
    }
    var (places, room): ([MaglevTable: Int], Int) = ([:], maglevWordCountMax)
    for one in wanted {
      let compiled = known[one] ?? one.compiled
      frontends[one] = compiled
      var words: [UInt64] = compiled.words
      words[2] = firstTurn
      if let table = compiled.table {
        if places[table] == nil, table.wordCount <= room {
          let entries: [UInt64] = knownTables[table] ?? table.words
          (tables[table], places[table]) = (entries, draft.append(entries))
          room -= entries.count
        }
        words[words.count - 1] = pair(table.width, places[table] ?? 0)
        if places[table] == nil { withoutTable.append(one.address) }
      }
      targets[FilterTables.key(of: one.address, transport: one.transport)] = draft.append(words)
    }
  }

  private func appendTargets(to draft: inout Draft) {
    let mask: Int = Int.max >> (targets.count.leadingZeroBitCount - 2)
    var words: [UInt64] = Array(repeating: 0, count: (mask + 1) * 2)
    for (key, place) in targets {
      var slot = FilterTables.home(of: key) & mask
      while words[slot * 2] != 0 { slot = (slot + 1) & mask }
      (words[slot * 2], words[slot * 2 + 1]) = (key, UInt64(place))
    }
    let start: Int = draft.append(words)
    draft.head[FilterTables.Head.targets.rawValue] = UInt64(start)
    draft.head[FilterTables.Head.targetMask.rawValue] = UInt64(mask)
  }
}

extension ConnectionTracker {
  /// What workers do not have as it was asked for, and what to do.
  public var imageProblems: [String] {
    let closed: String =
      "containers that policies restrict are closed, as there is no memory for their rules; free"
      + " some, or raise the limit of weftd"
    let plain: String? = image.withoutTable.first.map {
      "\(image.withoutTable.count) ports of services, such as \($0), move more clients than needed"
        + " when replicas change, as tables of Maglev have \(image.maglevWordCountMax >> 17) MiB"
        + " together; remove services, or balance them by round-robin"
    }
    return [image.isMakeshift ? closed : nil, plain].compactMap(\.self)
  }
}
