// SPDX-License-Identifier: Apache-2.0

internal import Nftables

/// Writes Weft's tables in one network namespace, and notices when others change them
/// (docs/internals/decisions/074-one-keeper-of-tables.md).
struct NftablesKeeper {
  private struct Table {
    var contents: NFTContents
    /// How the kernel has listed the contents; nil if the table must be rewritten.
    var snapshot: NftablesSnapshot?
    /// The `foreignTransactionCount` at which the table was last known to be intact.
    var verifiedAt: UInt64?
  }

  private var tables: [NFTTable: Table] = [:]
  private(set) var transactionCount: UInt64 = 0

  /// The contents as of the last `keep`; nil after a failure, or if the table should not exist.
  func contents(of table: NFTTable) -> NFTContents? { tables[table]?.contents }

  /// A number that changes with each transaction in the namespace, except for this keeper's.
  func foreignTransactionCount(_ socket: inout NetlinkSocket) throws(HostNetworkError) -> UInt64 {
    try socket.nftablesGeneration() &- transactionCount
  }

  // MARK: Writing

  /// Makes the table hold `contents`, and remembers them. A failure leaves the old rules in force.
  mutating func keep(
    _ contents: NFTContents, in table: NFTTable, _ socket: inout NetlinkSocket
  ) throws(HostNetworkError) {
    let old: Table? = tables.removeValue(forKey: table)
    let count: UInt64 = try foreignTransactionCount(&socket)
    if let old, !contents.isEmpty, let new = try? change(old, to: contents, in: table, &socket) {
      tables[table] = new
    } else if let update = try write(contents, to: table, &socket) {
      let snapshot: NftablesSnapshot? = Self.readBack(update, to: contents, in: table, &socket)
      tables[table] = Table(contents: contents, snapshot: snapshot, verifiedAt: count)
    }
  }

  /// Makes the table hold `contents`, whoever wrote it before. Returns nil if it is removed.
  mutating func write(
    _ contents: NFTContents, to table: NFTTable, _ socket: inout NetlinkSocket
  ) throws(HostNetworkError) -> NFTUpdate? {
    // A dump is much cheaper than a transaction that deletes.
    let exists: Bool = try socket.hasTable(table)
    guard !contents.isEmpty else {
      if exists { try commit([[.deleteTable]], to: table, contents.substitute, &socket) }
      return nil
    }
    do throws(HostNetworkError) {
      let found = try NftablesSnapshot(of: table, rulesOf: [], elementsOf: [], &socket)
      let update = NFTUpdate(chains: found.chains, sets: found.sets, to: contents)
      try commit(update.transactions, to: table, contents.substitute, &socket)
      return update
    } catch {
      // The table may have been changed meanwhile, or have a chain or set of another type.
      guard exists else { throw error }
      let update = NFTUpdate(chains: [], sets: [], to: contents)
      let replacement: [NFTCommand] = NFTCommand.removeTable + update.transactions.joined()
      try commit([replacement], to: table, contents.substitute, &socket)
      return update
    }
  }

  /// Extends sets without reading them back, so the next foreign transaction causes a rewrite.
  mutating func add(
    _ elements: [NFTSet: Set<NFTElement>], to table: NFTTable, _ socket: inout NetlinkSocket
  ) throws(HostNetworkError) {
    try commit([elements.map { .addElements($0, Array($1)) }], to: table, { $0 }, &socket)
    for (set, added) in elements {
      tables[table]?.contents.sets[set]?.formUnion(added)
      tables[table]?.snapshot?.elements[set.name] = nil
    }
  }

  /// Writes only the differences. Returns nil if the table has to be rewritten instead.
  private mutating func change(
    _ old: Table, to contents: NFTContents, in table: NFTTable, _ socket: inout NetlinkSocket
  ) throws(HostNetworkError) -> Table? {
    guard let earlier: NftablesSnapshot = old.snapshot else { return nil }
    let update = NFTUpdate(from: old.contents, to: contents)
    // A foreign change to what is read back below would pass for Weft's own.
    if try foreignTransactionCount(&socket) != old.verifiedAt {
      let sets: Set<String> = update.changedSets
      let found = try NftablesSnapshot(of: table, rulesOf: [], elementsOf: sets, &socket)
      guard found.agrees(with: earlier) else { return nil }
    }
    try commit(update.transactions, to: table, contents.substitute, &socket)
    var snapshot: NftablesSnapshot? = Self.readBack(update, to: contents, in: table, &socket)
    snapshot?.complete(from: earlier)
    return Table(contents: contents, snapshot: snapshot, verifiedAt: old.verifiedAt)
  }

  private mutating func commit(
    _ transactions: [[NFTCommand]], to table: NFTTable,
    _ substitute: @escaping (NFTValue) -> NFTValue, _ socket: inout NetlinkSocket
  ) throws(HostNetworkError) {
    for commands in transactions where !commands.isEmpty {
      let generation: UInt64 = try socket.nftablesGeneration()
      try socket.commit(commands, to: table, substitute: substitute)
      // The kernel does not count a transaction that changes nothing.
      if try socket.nftablesGeneration() == generation + 1 { transactionCount += 1 }
    }
  }

  /// Returns nil if the table is unreadable, or if others have already added or removed
  /// chains, or rules of the written chains.
  private static func readBack(
    _ update: NFTUpdate, to contents: NFTContents, in table: NFTTable,
    _ socket: inout NetlinkSocket
  ) -> NftablesSnapshot? {
    let found: NftablesSnapshot? = try? NftablesSnapshot(
      of: table, rulesOf: Set(update.ruleCounts.keys), elementsOf: update.changedSets, &socket)
    guard found?.chains == Set(contents.chains.map(\.name) + contents.parts.keys) else {
      return nil
    }
    return found?.rules.mapValues(\.count) == update.ruleCounts ? found : nil
  }

  // MARK: Repairs

  /// Returns false if others have changed the table. The next `keep` then rewrites it.
  mutating func isIntact(
    _ table: NFTTable, _ socket: inout NetlinkSocket
  ) throws(HostNetworkError) -> Bool {
    guard let kept: Table = tables[table] else { return true }
    guard let snapshot: NftablesSnapshot = kept.snapshot else { return false }
    let count: UInt64 = try foreignTransactionCount(&socket)
    // The dump can fail under continuous writes by others. The next call tries again.
    guard count != kept.verifiedAt, let found = try? NftablesSnapshot(of: table, &socket) else {
      return true
    }
    let isIntact: Bool = found.agrees(with: snapshot)
    if isIntact { tables[table]?.verifiedAt = count } else { tables[table]?.snapshot = nil }
    return isIntact
  }

  /// Rewrites the tables that others have changed.
  mutating func repair(_ socket: inout NetlinkSocket) throws(HostNetworkError) {
    for (table, kept) in tables where try !isIntact(table, &socket) {
      try keep(kept.contents, in: table, &socket)
    }
  }
}
