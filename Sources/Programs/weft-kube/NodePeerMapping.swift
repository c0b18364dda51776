// SPDX-License-Identifier: Apache-2.0

import APICore
import Inet

/// Maps Kubernetes nodes to mesh peers.
///
/// The nickname is the node name, and the peer name is a hash of the nickname and the cluster ID.
/// Membership can thus be verified without a stored list, even after a node is deleted. The hash
/// must never change.
struct NodePeerMapping {
  /// The maximum number of nodes to dial. The rest are discovered through gossip.
  static let targetCountMax: Int = 32
  private static let nicknameLengthMax: Int = 64
  /// Marks a truncated nickname. Node names cannot contain it.
  private static let cut: Character = "~"

  /// The cluster's unique ID.
  let identity: String

  /// Returns the peer name and nickname of a node.
  func peer(of node: String) -> PeerReference {
    let nickname =
      node.utf8.count <= Self.nicknameLengthMax
      ? node : "\(node.prefix(47))\(Self.cut)\(String(Self.hash(node), radix: 16))"
    // Peer names are locally administered unicast MAC addresses.
    let bits = (Self.hash("\(identity)/\(nickname)") >> 16) & ~(1 << 40) | 1 << 41
    return PeerReference(name: PeerName(bits: bits), nickname: nickname)
  }

  /// Whether a peer is a node of this cluster, or was one.
  func owns(_ peer: PeerReference) -> Bool { self.peer(of: peer.nickname) == peer }

  /// Returns a peer's node name; nil if the nickname was truncated.
  static func nodeName(of peer: PeerReference) -> String? {
    peer.nickname.contains(cut) ? nil : peer.nickname
  }

  /// Returns the dial targets: the next nodes in cyclic name order, plus `others`. A node is
  /// dialled at its first address, or at all if it is among `distant`.
  static func targets(
    of own: String, among nodes: [String: ClusterNode], and others: [String],
    distant: Set<String> = []
  ) -> [String] {
    let all = nodes.values.filter(\.canRunWeft).sorted { $0.name < $1.name }
    let following = all.filter { $0.name > own } + all.filter { $0.name < own }
    // Nodes in two private networks can have the same address.
    let local: [UnderlayAddress] = nodes[own]?.addresses ?? []
    let addresses: [[UnderlayAddress]] = following.map { node in
      let remote: [UnderlayAddress] = node.addresses.filter { !local.contains($0) }
      return distant.contains(node.name) ? remote : Array(remote.prefix(1))
    }
    let chosen: [String] =
      addresses.filter { !$0.isEmpty }.prefix(targetCountMax).joined().map(\.description)
    return Set(chosen + others).sorted()
  }

  /// FNV-1a with a final avalanche step.
  private static func hash(_ text: String) -> UInt64 {
    var hash: UInt64 = 0xCBF2_9CE4_8422_2325
    for byte in text.utf8 { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01B3 }
    hash = (hash ^ hash >> 33) &* 0xFF51_AFD7_ED55_8CCD
    return hash ^ hash >> 33
  }
}
