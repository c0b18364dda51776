// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet

/// Goes through the table of connections: ages entries, takes room back from those who have the
/// most when hardly any is left, and finds who has used a share up.
struct ConntrackSweeper {
  private typealias Mark = ConntrackEntry.Mark
  private typealias ChargedAccounts = ConntrackQuotas.ChargedAccounts

  /// Entries after the last sweep.
  private(set) var entryCount: Int = 0
  /// Who had no room for a new connection then, in sentences.
  private(set) var problems: [String] = []
  /// The aliases that frontends have, which stay without a connection.
  var pinned: Set<IPv4Address> = []
  /// By slot: seconds since a frame was seen.
  private var idleSeconds: [Int32] = []

  /// Entries of one account from which on its own end sooner.
  private static let crowdedCount: Int = ConntrackTable.slotCount / 16
  /// Entries that are kept free for those who have few.
  private static let reserve: Int = ConntrackQuotas.capacity / 16
  /// Holders that are named at most.
  private static let problemCountMax: Int = 3

  /// `seconds` have passed since the last call.
  mutating func sweep(
    _ table: ConntrackTable, seconds: Int32, occupants: [PortIndex: IsolationRules.Identity]
  ) {
    if idleSeconds.isEmpty { idleSeconds = Array(repeating: 0, count: ConntrackTable.slotCount) }
    let shares: ConntrackQuotas = table.shares
    var ports: [IPv4Address: PortIndex]?
    var cramped: [UInt16: ConntrackEntry] = [:]
    var (aliases, used): ([ConntrackEntry], Set<IPv4Address>) = ([], pinned)
    entryCount = 0
    for slot in 0..<ConntrackTable.slotCount where table.isTaken(slot) {
      guard let one = table.connection(in: slot) else { continue }
      if shares.holder(of: slot) == .nobody {
        ports = ports ?? Self.ports(of: occupants)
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
      // With a margin, as whoever is at the limit gets below it whenever an entry ends.
      let holder: ChargedAccounts = shares.holder(of: slot)
      guard !shares.hasRoom(for: holder, margin: shares.freeCount / 32) else { continue }
      let isOpener: Bool = shares.count(of: holder.opener) * 4 >= shares.count(of: holder.acceptor)
      cramped[isOpener ? holder.opener : holder.acceptor] = one
    }
    for alias in aliases {
      if used.contains(IPv4Address(bits: ConntrackTable.aliasBase | UInt32(alias.slot))) {
        idleSeconds[alias.slot] = 0
      } else if let now = table.connection(in: alias.slot), now.key == alias.key {
        // A worker may have given it a connection behind the scan, and has marked it then.
        age(now, in: table, by: seconds)
      }
      if table.isTaken(alias.slot) { entryCount += 1 }
    }
    problems = cramped.sorted {
      (shares.count(of: $0.key), $0.key) > (shares.count(of: $1.key), $1.key)
    }
    .prefix(Self.problemCountMax).map {
      Self.problem(of: $0.key, with: $0.value, shares, occupants)
    }
    guard shares.freeCount < Self.reserve else { return }
    makeRoom(in: table, sparing: ConntrackQuotas.capacity / max(occupants.count, 1))
  }

  private static func ports(
    of occupants: [PortIndex: IsolationRules.Identity]
  ) -> [IPv4Address: PortIndex] {
    let pairs = occupants.flatMap { port, one in one.addresses.map { ($0.address, port) } }
    return Dictionary(pairs) { $0.number < $1.number ? $0 : $1 }
  }

  private static func problem(
    of account: UInt16, with sample: ConntrackEntry, _ shares: ConntrackQuotas,
    _ occupants: [PortIndex: IsolationRules.Identity]
  ) -> String {
    // By the port, as a container may send from any address.
    let sender = occupants.first { ChargedAccounts(openedAt: $0.key).opener == account }?.value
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

  /// Seconds of silence that end a connection; fewer for who has many, so that the entries of
  /// others last as long as ever.
  private static func lifetime(
    of one: ConntrackEntry, marks: UInt64, _ shares: ConntrackQuotas
  ) -> Int32 {
    if one.key.transport == ConnectionKey.affinity { return Int32(clamping: one.receiver.bits) }
    if one.key.transport == IPv6Transport.alias { return 2 }
    if one.key.transport == IPv6Transport.fragments { return 1 }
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

  // MARK: Making room

  /// Removes entries of the largest accounts until the reserve is free, but none of an account with
  /// `equalShare` or fewer.
  ///
  /// Limits alone would leave nothing after a dozen containers that each took what they could and
  /// fell silent.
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
    // Unanswered ones go first, then those of the largest openers, then the longest silent.
    var candidates: [(rank: (Int, Int, Int32), entry: ConntrackEntry)] = []
    for slot in 0..<ConntrackTable.slotCount
    where table.isTaken(slot) && isAbove(shares.holder(of: slot)) {
      // An alias goes once its connections have.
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
  /// Who has the entry of a connection at a port.
  func holder(
    of key: ConnectionKey, isOpenedHere: Bool, at port: PortIndex
  ) -> ConntrackQuotas.ChargedAccounts {
    isOpenedHere
      ? .init(openedAt: port) : .init(acceptedAt: port, from: key.remote.address, seed: seed)
  }
}
