// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet

/// Incrementally builds the memory image that `FilterTables` reads. Identical rule groups and
/// Maglev tables are stored once.
struct FilterTableBuilder {
  /// The sections of an image, concatenated only when copied to shared memory.
  private struct FilterImageSections {
    /// The image header and per-port records, which `pieces` follow.
    var head: [UInt64]
    var pieces: [[UInt64]] = []
    /// The total length of `head` and `pieces` in words.
    var count: Int

    /// Appends a section and returns its word offset.
    mutating func append(_ words: [UInt64]) -> Int {
      defer { count += words.count }
      pieces.append(words)
      return count
    }
  }

  /// The rule ID shared by all deny rules once IDs run out.
  static let sharedNumber = UInt16(ConntrackTable.ruleCount - 1)

  /// The total size limit of Maglev tables in words: 32 MiB.
  var maglevWordCountMax: Int = 4 << 20
  /// Allocates an image of the given number of words.
  var allocate: (Int) -> AtomicWordsMapping? = { try? AtomicWordsMapping(count: $0) }

  var returnPaths = GatewayReturnPaths()
  /// The IPv6 prefix of containers; nil without IPv6.
  var prefix: ContainerIPv6Prefix?
  var resolved: [PortIndex: ResolvedAddresses] = [:]
  /// Adds DNS-resolved addresses to the last image, whose address tables start empty.
  private(set) var resolvedWriter = ResolvedAddressWriter()

  /// The ID of each deny rule, by name. Missing rules use `sharedNumber`.
  private(set) var numbers: [String: UInt16] = [:]
  /// The encoded service frontends and return paths.
  private(set) var targets = FrontendTableBuilder()
  /// Whether the last image is a deny-all fallback after an allocation failure.
  private(set) var isFallback: Bool = false

  /// A cache of the compiled classifier for each sequence of rule groups.
  private var classifiers: [[RuleGroup]: [UInt64]] = [:]
  /// The filters of the last complete image.
  private var written: [PortIndex: PortFilter] = [:]
  /// The last rule ID assigned. IDs rotate, so that late counts are not attributed to a new rule.
  private var lastNumber: UInt16 = 0

  /// Builds the next image, or returns nil to keep the current one.
  ///
  /// If allocation fails and any filter has changed, it fails closed with a minimal image that
  /// denies every filtered direction.
  mutating func memory(
    of filters: [PortIndex: PortFilter], at stations: [PortIndex: MACAddress], _ wanted: [Frontend],
    version: UInt64
  ) -> AtomicWordsMapping? {
    // Round up, so that the frontend section rarely moves.
    let headLength: Int =
      FilterTables.HeaderOffset.ports.rawValue + Self.portCount(for: filters) * 2
    let start: Int = (headLength + 127) / 128 * 128
    targets.track(wanted, returnPaths, at: start, room: maglevWordCountMax)
    var next: FilterTableBuilder = self
    if let memory = next.write(filters, stations, version, resolved: resolved) {
      (next.written, next.isFallback) = (filters, false)
      self = next
      return memory
    }
    guard filters.contains(where: { written[$0.key] != $0.value }) else { return nil }
    let refusal: RuleList = [FilterRule("no memory for rules", admits: false)]
    let closed = filters.mapValues {
      PortFilter(sharing: $0.ingress.isEmpty ? [] : refusal, $0.egress.isEmpty ? [] : refusal)
    }
    (written, isFallback) = ([:], true)
    if let memory = write(closed, stations, version) { return memory }
    targets = FrontendTableBuilder()
    targets.track([], returnPaths, at: start, room: 0)
    return write(closed, stations, version)
  }

  /// Drops the cached state once no image is in use.
  mutating func clear() {
    (classifiers, written, targets, isFallback) = ([:], [:], FrontendTableBuilder(), false)
    resolvedWriter = ResolvedAddressWriter()
  }

  private static func portCount(for filters: [PortIndex: PortFilter]) -> Int {
    filters.keys.map { Int($0.number) + 1 }.max() ?? 0
  }

  private mutating func write(
    _ filters: [PortIndex: PortFilter], _ stations: [PortIndex: MACAddress], _ version: UInt64,
    resolved: [PortIndex: ResolvedAddresses] = [:]
  ) -> AtomicWordsMapping? {
    let portCount: Int = Self.portCount(for: filters)
    var head = [UInt64](repeating: 0, count: targets.start)
    head[FilterTables.HeaderOffset.version.rawValue] = version
    head[FilterTables.HeaderOffset.portCount.rawValue] = UInt64(portCount)
    head[FilterTables.HeaderOffset.prefixHigh.rawValue] = prefix?.base.high ?? 0
    head[FilterTables.HeaderOffset.prefixLow.rawValue] = prefix?.base.low ?? 0
    for port in filters.keys {
      head[FilterTables.HeaderOffset.ports.rawValue + Int(port.number) * 2 + 1] =
        stations[port]?.bits ?? 0
    }
    var draft = FilterImageSections(head: head, count: head.count)
    _ = draft.append(targets.words)
    if !targets.keys.isEmpty {
      let place: Int = draft.append(targets.slots)
      draft.head[FilterTables.HeaderOffset.targets.rawValue] = UInt64(place)
      draft.head[FilterTables.HeaderOffset.targetMask.rawValue] = UInt64(
        targets.slots.count / 2 - 1)
    }
    append(filters, to: &draft)
    resolvedWriter = ResolvedAddressWriter(resolved, portCount: portCount, at: draft.count)
    if !resolved.isEmpty {
      let place: Int = draft.append(resolvedWriter.head)
      draft.head[FilterTables.HeaderOffset.resolved.rawValue] = UInt64(place)
    }
    guard let memory = allocate(draft.count + resolvedWriter.tableWordCount) else { return nil }
    resolvedWriter.memory = memory
    let words: SharedAtomicWords = memory.words
    var place: Int = 0
    for piece in [draft.head] + draft.pieces {
      for (index, word) in piece.enumerated() { words[place + index] = word }
      place += piece.count
    }
    // Vary the round-robin start, or frequent rebuilds would favour the first replica.
    for place in targets.roundRobinOffsets { words[place] = version }
    return memory
  }

  // MARK: Rules

  private mutating func append(
    _ filters: [PortIndex: PortFilter], to draft: inout FilterImageSections
  ) {
    var ports: [PortFilter: [PortIndex]] = [:]
    for (port, filter) in filters { ports[filter, default: []].append(port) }
    let lists: Set<RuleList> = Set(ports.keys.flatMap { [$0.ingress, $0.egress] })
    let runs: [[RuleGroup]] = Self.runs(of: lists)
    number(Set(runs.joined().flatMap { $0.rules.filter { !$0.admits }.map(\.name) }))
    let (known, numbers) = (classifiers, numbers)
    func decision(_ rule: FilterRule) -> UInt64 {
      rule.admits ? 0 : UInt64(numbers[rule.name] ?? Self.sharedNumber)
    }
    // By each run's first group: its offset, and its verdict for frames without a connection key.
    var starts: [RuleGroup: (place: Int, other: UInt64?)] = [:]
    classifiers = [:]
    for run in runs {
      let rules: [FilterRule] = run.flatMap(\.rules)
      let compiled: [UInt64] =
        known[run] ?? BitVectorRuleClassifier(rules, decision: decision).words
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
    for (filter, sharing) in ports {
      let word: UInt64 = pair(places[filter.ingress] ?? 0, places[filter.egress] ?? 0)
      for port in sharing {
        draft.head[FilterTables.HeaderOffset.ports.rawValue + Int(port.number) * 2] = word
      }
    }
  }

  /// Partitions the rule groups into classifiers. Groups that always appear consecutively are
  /// merged, so many small policies need few lookups.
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
}

extension FilterController {
  /// Warnings about filters or services degraded for lack of memory.
  public var imageProblems: [String] {
    let closed: String =
      "containers restricted by policies are blocked because there is no memory for their rules; "
      + "free some, or raise weftd's memory limit"
    let plain: String? = image.targets.withoutTable.first.map {
      "\(image.targets.withoutTable.count) service ports, such as \($0), remap more clients than "
        + "necessary when replicas change, because Maglev tables are limited to "
        + "\(image.maglevWordCountMax >> 17) MiB in total; remove services or use round-robin"
    }
    return [image.isFallback ? closed : nil, plain].compactMap(\.self)
  }
}
