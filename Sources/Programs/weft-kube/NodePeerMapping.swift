// SPDX-License-Identifier: Apache-2.0

import Inet
import Reports

/// Which peers of the mesh are the nodes of one cluster.
///
/// A node's nickname in the mesh is its name, and its name there is computed from that and the
/// cluster. So a peer shows by itself that it is a node of ours, also long after it was deleted,
/// and nobody has to keep a list. The computation must never change.
struct NodePeerMapping {
  /// Nodes that one of them dials at most; it hears of the others from these.
  static let targetCountMax: Int = 32
  private static let nicknameLengthMax: Int = 64
  /// Marks a shortened name; no node has it in its own.
  private static let cut: Character = "~"

  /// What no other cluster has.
  let identity: String

  /// The peer that a node is.
  func peer(of node: String) -> PeerReference {
    let nickname =
      node.utf8.count <= Self.nicknameLengthMax
      ? node : "\(node.prefix(47))\(Self.cut)\(String(Self.hash(node), radix: 16))"
    // A unicast, locally administered address, as all names of peers are.
    let bits = (Self.hash("\(identity)/\(nickname)") >> 16) & ~(1 << 40) | 1 << 41
    return PeerReference(name: PeerName(bits: bits), nickname: nickname)
  }

  /// Whether a peer is a node of this cluster, or was one.
  func owns(_ peer: PeerReference) -> Bool { self.peer(of: peer.nickname) == peer }

  /// The name of the node that a peer is; nil if it was too long to be kept.
  static func nodeName(of peer: PeerReference) -> String? {
    peer.nickname.contains(cut) ? nil : peer.nickname
  }

  /// Whom a node dials: those that follow it by name, round and round, and other hosts.
  static func targets(
    of own: String, among nodes: [String: ClusterNode], and others: [String]
  ) -> [String] {
    let all = nodes.values.filter(\.canRunWeft).sorted { $0.name < $1.name }
    let following = all.filter { $0.name > own } + all.filter { $0.name < own }
    let addresses = following.compactMap(\.address).filter { $0 != nodes[own]?.address }
    return Set(addresses.prefix(targetCountMax).map(\.description) + others).sorted()
  }

  /// FNV-1a, stirred so that the last byte reaches all bits.
  private static func hash(_ text: String) -> UInt64 {
    var hash: UInt64 = 0xCBF2_9CE4_8422_2325
    for byte in text.utf8 { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01B3 }
    hash = (hash ^ hash >> 33) &* 0xFF51_AFD7_ED55_8CCD
    return hash ^ hash >> 33
  }
}
