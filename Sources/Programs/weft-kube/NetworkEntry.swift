// SPDX-License-Identifier: Apache-2.0

import Inet

/// Settles the range and the encryption in the record and marks a Node, before weftd starts.
struct NetworkEntry {
  enum Outcome: Equatable {
    case entered(range: IPv4Prefix, keys: EncryptionChoice.Mode)
    /// Another node has written the record meanwhile; try again.
    case overtaken
    /// Only other settings can help.
    case refused(KubeError)
  }

  let node: String
  /// `WEFT_RANGE`.
  let wantedRange: IPv4Prefix?
  /// Whether the mesh has peers that are not nodes (`WEFT_PEERS`), and therefore votes.
  let votes: Bool
  let chooser: RangeChooser
  var choice = EncryptionChoice()

  func run(in registry: some NetworkRegistry) throws(KubeError) -> Outcome {
    let stored: VersionedRecord = try registry.record()
    var nodes: [String: ClusterNode] = try registry.nodes()
    // A search through all pods is expensive, and adds nothing to a Node that has joined.
    if !nodes.values.contains(where: { $0.mark?.hasRing == true }) { nodes = try registry.census() }
    guard let own: ClusterNode = nodes[node] else { return .refused(KubeError(missingNode: node)) }
    let marked: [IPv4Prefix] = nodes.values.sorted { $0.name < $1.name }.compactMap(\.mark?.range)
    // Such a cluster is not new, although nothing may record it.
    let hasOtherRouters: Bool = votes || nodes.values.contains(where: \.hasUnmarkedRouter)
    let range: IPv4Prefix =
      wantedRange ?? commonRange(among: nodes) ?? stored.record?.range ?? marked.first
      ?? (hasOtherRouters ? RangeChooser.defaultRange : chooser.range(for: nodes.values))
    let isInUse: Bool = hasOtherRouters || marked.contains(range)
    if !isInUse, let obstacle: KubeError = chooser.obstacle(to: range) { return .refused(obstacle) }

    // Nodes of an earlier version may still have a route to the default range.
    let first: IPv4Prefix = hasOtherRouters ? RangeChooser.defaultRange : range
    var record: NetworkRecord = stored.record ?? NetworkRecord(range: first, isDivided: isInUse)
    // Without a marked Node, the ring is lost.
    if record.range != range || hasOtherRouters || !isInUse { record.isDivided = isInUse }
    if record.range != range { record.move(to: range) }
    let isNew: Bool = marked.isEmpty && !nodes.values.contains(where: \.hasUnmarkedRouter)
    record.encryption = choice.encryption(
      after: stored.record?.encryption ?? (isNew ? nil : .off), among: nodes.values,
      hasOtherPeers: votes)
    let keys: EncryptionChoice.Mode = choice.mode(under: record.encryption, among: nodes.values)
    if votes, record.encryption != .off {
      return .refused(
        KubeError(
          "the hosts in WEFT_PEERS are not Nodes, and so cannot publish keys: create a Secret "
            + "with a token or a password, or set WEFT_ENCRYPTION=false"))
    }
    record.hasWeavePassword =
      record.encryption == .starting
      && (choice.hasWeavePassword || record.hasWeavePassword && !isNew)
    if let obstacle: String = choice.obstacle(under: record, among: nodes.values) {
      return .refused(KubeError(obstacle))
    }
    if record != stored.record, try !registry.replace(stored, by: record) { return .overtaken }
    if own.mark?.range != range {
      try registry.setMark(NetworkMark(range: range, hasRing: own.hasUnmarkedRouter), of: node)
    }
    return .entered(range: range, keys: keys)
  }

  /// Returns the range that most of the other joined nodes have. It outweighs the record, which one
  /// pod with a mistaken `WEFT_RANGE` has changed for all.
  private func commonRange(among nodes: [String: ClusterNode]) -> IPv4Prefix? {
    let ranges: [IPv4Prefix] = nodes.values.filter { $0.name != node && $0.mark?.hasRing == true }
      .compactMap(\.mark?.range)
    return Dictionary(grouping: ranges) { $0 }.first { 2 * $1.count > ranges.count }?.key
  }
}
