// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Nftables

/// Keeps the host's tables for secondary interfaces, in the creating thread's network namespace.
final class KernelHostEndNetfilter: HostEndNetfilter {
  /// A chain that no packet reaches. Each rule's comment is `INODE PATH`, a stored format.
  private static let namespaceChain: String = "filtered_namespaces"
  /// nft cannot restore a saved ruleset with a longer comment.
  private static let commentLengthMax: Int = 128

  private var socket: NetlinkSocket
  private var keeper = NftablesKeeper()

  init() throws(HostNetworkError) { socket = try NetlinkSocket(family: .netfilter) }

  func install(_ firewall: HostEndFirewall) throws(HostNetworkError) {
    let bridgePorts: NFTContents = BridgePortTable(firewall).builder.contents
    if !firewall.keepsPublishedPorts {
      var contents: NFTContents = PublishedPortTable(firewall).builder.contents
      let records: [NFTRule] = firewall.filteredNamespaces.map { "\($0.inode) \($0.path)" }
        .filter(Self.isValidComment).map(NFTRule(.return).commented)
      if !records.isEmpty { contents.chains.append(NFTChain(Self.namespaceChain, rules: records)) }
      do { try keeper.keep(contents, in: PublishedPortTable.table, &socket) } catch {
        // The bridge table needs neither NAT nor route lookups, which a kernel may lack.
        try? keeper.keep(bridgePorts, in: BridgePortTable.table, &socket)
        throw error
      }
    }
    try keeper.keep(bridgePorts, in: BridgePortTable.table, &socket)
  }

  func add(_ addresses: Set<UnderlayAddress>, to set: ResolvedAddressSet) throws(HostNetworkError) {
    guard hasSet(set.declaration(.ip), in: BridgePortTable.table) else { return }
    try keeper.add(set.elements(of: addresses), to: BridgePortTable.table, &socket)
  }

  func repair() throws(HostNetworkError) { try keeper.repair(&socket) }

  func packetLog() throws(HostNetworkError) -> PacketLog {
    var log = PacketLog()
    for table in [PublishedPortTable.table, BridgePortTable.table] {
      for set in PacketLogSet.refused + PacketLogSet.passed
      where hasSet(set.declaration, in: table) {
        try set.read(in: table, into: &log, &socket)
      }
    }
    return log
  }

  func isolatedPorts() throws(HostNetworkError) -> Set<IsolatedPorts> {
    let set: NFTSet = BridgePortTable.attemptSet
    guard hasSet(set, in: BridgePortTable.table) else { return [] }
    func name(_ bytes: ArraySlice<UInt8>) -> String {
      String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
    }
    return Set(
      try socket.elements(of: set.name, in: BridgePortTable.table).map {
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
    let contents: NFTContents = running.map(StartingPortTable.contents) ?? NFTContents()
    try keeper.keep(contents, in: StartingPortTable.table, &socket)
  }

  private static func isValidComment(_ text: String) -> Bool {
    text.utf8.count <= commentLengthMax
      && text.utf8.allSatisfy { 32..<127 ~= $0 && $0 != UInt8(ascii: "\"") }
  }

  private func hasSet(_ set: NFTSet, in table: NFTTable) -> Bool {
    keeper.contents(of: table)?.sets[set] != nil
  }
}

extension KernelHost {
  package func hostEndNetfilter() throws(HostNetworkError) -> any HostEndNetfilter {
    try KernelHostEndNetfilter()
  }
}
