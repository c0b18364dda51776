// SPDX-License-Identifier: Apache-2.0

import Inet

/// Settles the range in the record and marks a Node, before the node's weftd starts.
struct NetworkEntry {
  enum Outcome: Equatable {
    case entered(range: IPv4Prefix)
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
      wantedRange ?? stored.record?.range ?? marked.first
      ?? (hasOtherRouters ? RangeChooser.defaultRange : chooser.range(for: nodes.values))
    let isInUse: Bool = hasOtherRouters || marked.contains(range)
    if !isInUse, let obstacle: KubeError = chooser.obstacle(to: range) { return .refused(obstacle) }

    var record: NetworkRecord = stored.record ?? NetworkRecord(range: range, isDivided: isInUse)
    // Without a marked Node, the ring is lost.
    if record.range != range || hasOtherRouters || !isInUse { record.isDivided = isInUse }
    if record.range != range { record.move(to: range) }
    if record != stored.record, try !registry.replace(stored, by: record) { return .overtaken }
    if own.mark?.range != range {
      try registry.setMark(NetworkMark(range: range, hasRing: own.hasUnmarkedRouter), of: node)
    }
    return .entered(range: range)
  }
}
