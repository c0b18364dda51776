// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet

/// The conntrack garbage collector: expires entries, evicts from the heaviest users when the table
/// is nearly full, and reports exhausted quotas.
struct ConntrackSweeper {
  private typealias Mark = ConntrackEntry.Mark
  private typealias ChargedAccounts = ConntrackQuotas.ChargedAccounts

  /// The number of conntrack entries after the last sweep.
  private(set) var entryCount: Int = 0
  /// Warnings about quotas that were exhausted at the last sweep.
  private(set) var problems: [String] = []
  /// The 32-bit aliases of IPv6 addresses used by frontends, which never expire.
  var pinned: Set<IPv4Address> = []
  /// The idle time of each conntrack slot.
  private var idleSeconds: [Int32] = []
  private var sweepCount: Int = 0
  /// The entry count above which a quota account gets shorter timeouts.
  private static let crowdedCount: Int = ConntrackTable.slotCount / 16
  /// The number of entries kept free for light users.
  private static let reserve: Int = ConntrackQuotas.capacity / 16
  /// The maximum number of quota warnings.
  private static let problemCountMax: Int = 3

  /// Visits every entry. `seconds` is the time since the last call.
  mutating func sweep(
    _ table: ConntrackTable, seconds: Int32,
    containersByPort: [PortIndex: IsolationRules.PermittedSourceAddresses]
  ) {
    if idleSeconds.isEmpty { idleSeconds = Array(repeating: 0, count: ConntrackTable.slotCount) }
    let shares: ConntrackQuotas = table.shares
    var ports: [IPv4Address: PortIndex]?
    var cramped: [UInt16: ConntrackEntry] = [:]
    var (aliases, used): ([ConntrackEntry], Set<IPv4Address>) = ([], pinned)
    entryCount = 0
    for slot in takenSlots(of: table) {
      guard let one = table.connection(in: slot) else { continue }
      if shares.holder(of: slot) == .nobody {
        ports = ports ?? Self.ports(of: containersByPort)
        let port: PortIndex = ports?[one.key.local.address] ?? PortIndex(0)
        let isOpenedHere: Bool = one.has(
          ConntrackEntry.Flag.openedHere | ConntrackEntry.Flag.hairpin)
        shares.assign(slot, to: table.holder(of: one.key, isOpenedHere: isOpenedHere, at: port))
      }
      guard one.aliased == nil else {
        aliases.append(one)
        continue
      }
      age(one, in: table, by: seconds)
      guard table.isTaken(slot) else { continue }
      entryCount += 1
      if one.key.isIPv6 {
        for end in [one.key.local, one.key.remote, one.translation.remote]
        where end.address.bits >= ConntrackTable.aliasBase { used.insert(end.address) }
      }
      // Use a margin, as an account at its limit dips below it whenever an entry expires.
      let holder: ChargedAccounts = shares.holder(of: slot)
      guard !shares.hasRoom(for: holder, margin: shares.freeCount / 32) else { continue }
      let isOpener: Bool = shares.count(of: holder.opener) * 4 >= shares.count(of: holder.acceptor)
      cramped[isOpener ? holder.opener : holder.acceptor] = one
    }
    for alias in aliases {
      if used.contains(IPv4Address(bits: ConntrackTable.aliasBase | UInt32(alias.slot))) {
        idleSeconds[alias.slot] = 0
      } else if let now = table.connection(in: alias.slot), now.key == alias.key {
        // Re-read the alias: a worker may have used and marked it during the scan.
        age(now, in: table, by: seconds)
      }
      if table.isTaken(alias.slot) { entryCount += 1 }
    }
    problems = cramped.sorted {
      (shares.count(of: $0.key), $0.key) > (shares.count(of: $1.key), $1.key)
    }
    .prefix(Self.problemCountMax).map {
      Self.problem(of: $0.key, with: $0.value, shares, containersByPort)
    }
    guard shares.freeCount < Self.reserve else { return }
    makeRoom(in: table, sparing: ConntrackQuotas.capacity / max(containersByPort.count, 1))
  }

  /// Skips unused regions, except for one in 32 and in the first sweeps, during which the previous
  /// daemon may still insert entries.
  private mutating func takenSlots(of table: ConntrackTable) -> [Int] {
    sweepCount += 1
    var slots: [Int] = []
    for region in 0..<ConntrackTable.regionCount
    where table.isUsed(region: region) || (region + sweepCount) % 32 == 0 || sweepCount <= 5 {
      table.setUsed(false, region: region)
      let (start, count): (Int, Int) = (region * ConntrackTable.regionLength, slots.count)
      for slot in start..<start + ConntrackTable.regionLength where table.isTaken(slot) {
        slots.append(slot)
      }
      if slots.count > count { table.setUsed(true, region: region) }
    }
    return slots
  }

  private static func ports(
    of containersByPort: [PortIndex: IsolationRules.PermittedSourceAddresses]
  ) -> [IPv4Address: PortIndex] {
    let pairs = containersByPort.flatMap { port, one in one.addresses.map { ($0.address, port) } }
    return Dictionary(pairs) { $0.number < $1.number ? $0 : $1 }
  }

  private static func problem(
    of account: UInt16, with sample: ConntrackEntry, _ shares: ConntrackQuotas,
    _ containersByPort: [PortIndex: IsolationRules.PermittedSourceAddresses]
  ) -> String {
    // Identify the container by port, as it can spoof its address.
    let sender = containersByPort.first { ChargedAccounts(openedAt: $0.key).opener == account }?
      .value
    let holder: ChargedAccounts = shares.holder(of: sample.slot)
    let address: IPv4Address =
      sender?.addresses.first?.address
      ?? (holder.acceptor == 0 ? sample.key.local : sample.key.remote).address
    let isOutside: Bool = sample.key.isIPv6 && address.bits >= ConntrackTable.aliasBase
    let opener: String = isOutside ? "an external IPv6 network" : "\(address)"
    let whose: String =
      account == holder.acceptor ? "to \(sample.key.local.address)" : "that \(opener) has opened"
    return
      "connections \(whose) have reached their quota of \(shares.count(of: account)) conntrack "
      + "entries, so new ones are dropped: close some, or stop that container"
  }

  // MARK: Ageing

  private mutating func age(_ one: ConntrackEntry, in table: ConntrackTable, by seconds: Int32) {
    guard one.marks & Mark.seen == 0 else {
      table.unmark(one.slot)
      idleSeconds[one.slot] = 0
      return
    }
    idleSeconds[one.slot] = Int32(clamping: Int(idleSeconds[one.slot]) + Int(seconds))
    let other: ConntrackEntry = table.partner(of: one) ?? one
    let marks: UInt64 = one.marks | other.marks
    guard marks & Mark.seen == 0,
      min(idleSeconds[one.slot], idleSeconds[other.slot])
        >= Self.lifetime(of: one, marks: marks, table.shares)
    else { return }
    table.remove(one)
  }

  /// Returns an entry's idle timeout in seconds. Heavy users get shorter ones, so that others keep
  /// theirs.
  private static func lifetime(
    of one: ConntrackEntry, marks: UInt64, _ shares: ConntrackQuotas
  ) -> Int32 {
    if one.key.transport == ConnectionKey.affinity { return Int32(clamping: one.receiver.bits) }
    if one.key.transport == IPv6ConntrackProtocol.alias { return 2 }
    if one.key.transport == IPv6ConntrackProtocol.fragments { return 1 }
    let holder: ChargedAccounts = shares.holder(of: one.slot)
    let hasMany: Bool =
      shares.count(of: holder.opener) > crowdedCount
      || shares.freeCount < ConntrackQuotas.capacity / 8
    let isCrowded: Bool = hasMany || shares.count(of: holder.acceptor) > crowdedCount
    let isEnded: Bool = marks & Mark.closed == Mark.closed || marks & Mark.reset != 0
    if one.key.transport == ConnectionKey.fragments || isEnded && isCrowded { return 1 }
    if marks & Mark.answered != Mark.answered { return isCrowded ? 5 : 30 }
    // The transitory timeout of RFC 5382, section 5.
    if isEnded { return 240 }
    if one.key.protocolNumber != 6 { return hasMany ? 30 : 180 }
    return marks & Mark.closed == 0 ? 86_400 : 3600
  }

  // MARK: Eviction

  /// Evicts entries of the largest accounts until the reserve is free, sparing accounts at or below
  /// `equalShare`. With quotas alone, a dozen idle containers could hold the whole table.
  private mutating func makeRoom(in table: ConntrackTable, sparing equalShare: Int) {
    let shares: ConntrackQuotas = table.shares
    let missing: Int = Self.reserve - shares.freeCount
    let counts: [Int] = (1..<ConntrackQuotas.accountCount).map { shares.count(of: UInt16($0)) }
      .filter { $0 > equalShare }
    guard var level = counts.max() else { return }
    while level > equalShare, counts.reduce(0, { $0 + max($1 - level, 0) }) < missing {
      level = max(level - level / 64 - 1, equalShare)
    }
    func isAbove(_ holder: ChargedAccounts) -> Bool {
      max(shares.count(of: holder.opener), shares.count(of: holder.acceptor)) > level
    }
    // Evict unreplied entries first, then those of the heaviest initiators, then the longest idle.
    var candidates: [(rank: (Int, Int, Int32), entry: ConntrackEntry)] = []
    for slot in 0..<ConntrackTable.slotCount
    where table.isTaken(slot) && isAbove(shares.holder(of: slot)) {
      // An alias expires after its connections.
      guard let one = table.connection(in: slot), one.aliased == nil else { continue }
      let marks: UInt64 = one.marks | (table.partner(of: one)?.marks ?? 0)
      let opened: Int = shares.count(of: shares.holder(of: slot).opener)
      let unanswered: Int = marks & Mark.answered == Mark.answered ? 0 : 1
      candidates.append(((unanswered, opened / Self.crowdedCount, idleSeconds[slot]), one))
    }
    let before: Int = shares.freeCount
    for (_, one) in candidates.sorted(by: { $0.rank > $1.rank })
    where shares.freeCount < Self.reserve && isAbove(shares.holder(of: one.slot)) {
      table.remove(one)
    }
    entryCount -= min(max(shares.freeCount - before, 0), entryCount)
  }
}

extension ConntrackTable {
  /// Returns the quota accounts charged for a connection at a port.
  func holder(
    of key: ConnectionKey, isOpenedHere: Bool, at port: PortIndex
  ) -> ConntrackQuotas.ChargedAccounts {
    isOpenedHere
      ? .init(openedAt: port) : .init(acceptedAt: port, from: key.remote.address, seed: seed)
  }
}
