// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Nftables

/// Writes `BridgePortTable` and `PublishedPortTable` in the creating thread's network namespace.
final class KernelHostEndNetfilter: HostEndNetfilter {
  /// A chain that no packet reaches. Each rule's comment is `INODE PATH`, a stored format.
  private static let namespaceChain: String = "filtered_namespaces"
  /// nft cannot restore a saved ruleset with a longer comment.
  private static let commentLengthMax: Int = 128

  private var socket: NetlinkSocket
  private var installedRuleCounts: [NFTTable: Int] = [:]
  /// The nftables generation at which the tables were last found intact, if any.
  private var verifiedGeneration: UInt64?
  private var resolvedSets: Set<String> = []
  private var dynamicSets: [NFTTable: Set<String>] = [:]

  init() throws(HostNetworkError) { socket = try NetlinkSocket(family: .netfilter) }

  func install(_ firewall: HostEndFirewall) throws(HostNetworkError) {
    if !firewall.keepsPublishedPorts {
      var builder: PolicyTableBuilder = PublishedPortTable(firewall).builder
      let records: [NFTCommand] = firewall.filteredNamespaces.map { "\($0.inode) \($0.path)" }
        .filter(Self.isValidComment)
        .map { .addRule(NFTRule(.return), chain: Self.namespaceChain, comment: $0) }
      if !records.isEmpty { builder.add(NFTChain(Self.namespaceChain, rules: [])) }
      do { try update(PublishedPortTable.table, to: builder, moreRules: records) } catch {
        // The bridge table needs neither NAT nor route lookups, which a kernel may lack.
        try? update(BridgePortTable.table, to: BridgePortTable(firewall).builder)
        throw error
      }
    }
    try update(BridgePortTable.table, to: BridgePortTable(firewall).builder)
  }

  func add(_ addresses: Set<UnderlayAddress>, to set: ResolvedAddressSet) throws(HostNetworkError) {
    guard resolvedSets.contains(set.name) else { return }
    try socket.commit(set.commands(adding: addresses), to: BridgePortTable.table)
    verifiedGeneration = verifiedGeneration.map { $0 + 1 }
  }

  func isIntact() throws(HostNetworkError) -> Bool {
    let generation: UInt64? = try socket.nftablesGeneration()
    guard generation != verifiedGeneration else { return true }
    for (table, count) in installedRuleCounts {
      guard try names(of: .rule, in: table).count == count else { return false }
    }
    verifiedGeneration = generation
    return true
  }

  func refusals() throws(HostNetworkError) -> [RefusedPacket: Duration] {
    var found: [RefusedPacket: Duration] = [:]
    for (table, sets) in dynamicSets where sets.isSuperset(of: RefusalSet.all.map(\.name)) {
      found.merge(try socket.refusals(in: table)) { min($0, $1) }
    }
    return found
  }

  func isolatedPorts() throws(HostNetworkError) -> Set<IsolatedPorts> {
    let (table, set): (NFTTable, String) = (BridgePortTable.table, BridgePortTable.attemptSet)
    guard dynamicSets[table]?.contains(set) == true else { return [] }
    func name(_ bytes: ArraySlice<UInt8>) -> String {
      String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
    }
    return Set(
      try socket.elements(of: set, in: table).map {
        IsolatedPorts(client: name($0.key.prefix(16)), server: name($0.key.dropFirst(16)))
      })
  }

  func filteredNamespaces() throws(HostNetworkError) -> [NamespaceReference] {
    try socket.dump(NftablesQuery(kind: .rule, table: PublishedPortTable.table)) { rule in
      guard let words = rule[type: 7]?.comment?.split(separator: " ", maxSplits: 1),
        words.count == 2, let inode = UInt64(words[0])
      else { return nil }
      return NamespaceReference(path: String(words[1]), inode: inode)
    }
  }

  func runningBridgePorts() throws(HostNetworkError) -> Set<String> {
    var routing = try NetlinkSocket()
    return Set(try routing.links().filter(StartingPortTable.isRunning).map(\.name))
  }

  func blockBridgePorts(except running: Set<String>?) throws(HostNetworkError) {
    try update(StartingPortTable.table, to: running.map(StartingPortTable.builder) ?? .init())
  }

  private static func isValidComment(_ text: String) -> Bool {
    text.utf8.count <= commentLengthMax
      && text.utf8.allSatisfy { 32..<127 ~= $0 && $0 != UInt8(ascii: "\"") }
  }

  /// Replaces the table's contents, except for the elements of dynamic sets that are still used.
  private func update(
    _ table: NFTTable, to builder: PolicyTableBuilder, moreRules: [NFTCommand] = []
  ) throws(HostNetworkError) {
    if table == BridgePortTable.table { resolvedSets = builder.resolvedSets }
    dynamicSets[table] = nil
    let exists: Bool = try !names(of: .table, in: table).isEmpty
    guard !builder.chains.isEmpty else {
      installedRuleCounts[table] = nil
      return try socket.commit(exists ? [.deleteTable] : [], to: table)
    }
    var commands: [NFTCommand] = []
    if exists {
      let chains: [String] = try names(of: .chain, in: table)
      commands += chains.map { .flushChain($0) }
      // Anonymous sets go with their rules. Before Linux 6.4, only a flush releases a map's chains.
      for set in try names(of: .set, in: table)
      where !set.hasPrefix("__") && !builder.dynamicSets.contains(set) {
        commands += [.flushSet(set), .deleteSet(set)]
      }
      commands += Set(chains).subtracting(builder.chains.map(\.name)).map { .deleteChain($0) }
    }
    try socket.commit(commands + builder.commands + moreRules, to: table)
    dynamicSets[table] = builder.dynamicSets
    installedRuleCounts[table] = builder.chains.reduce(moreRules.count) { $0 + $1.rules.count }
  }

  /// For a rule, returns the name of its chain.
  private func names(
    of kind: NftablesQuery.Kind, in table: NFTTable
  ) throws(HostNetworkError) -> [String] {
    let attribute: Int = kind == .table ? 1 : kind == .chain ? 3 : 2
    return try socket.dump(NftablesQuery(kind: kind, table: table)) { $0[type: attribute]?.text }
  }
}

extension KernelHost {
  package func hostEndNetfilter() throws(HostNetworkError) -> any HostEndNetfilter {
    try KernelHostEndNetfilter()
  }
}
