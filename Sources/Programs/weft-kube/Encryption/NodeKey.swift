// SPDX-License-Identifier: Apache-2.0

import Inet
import MeshAPI

/// The annotation in which a node publishes its public key. The text is persisted.
struct NodeKey: Equatable, CustomStringConvertible {
  enum State: String {
    /// Other nodes accept the key, but the node may also run without it.
    case offered
    /// The node runs with the key, and still accepts hosts without one.
    case active
    /// The node accepts only the keys of Nodes.
    case required
  }

  static let annotation: String = "weft.key"

  var key: [UInt8]
  var state: State

  var description: String { "\(KeyText.encode(key)) \(state.rawValue)" }
}

extension NodeKey {
  /// Ignores further words, which later versions may add.
  init?(_ text: String) {
    let words: [Substring] = text.split(separator: " ")
    guard words.count >= 2, let key: [UInt8] = KeyText.decode(words[0]),
      let state = State(rawValue: String(words[1]))
    else { return nil }
    self.init(key: key, state: state)
  }
}

extension MemberList {
  /// Lists each key under the name of its own Node, so a copy of another's key admits nobody new.
  init(of nodes: [String: ClusterNode], in cluster: NodePeerMapping) {
    self.init()
    // The oldest Node keeps a peer name that two Nodes hash to.
    for node in nodes.values.sorted(by: { ($0.created, $0.name) > ($1.created, $1.name) }) {
      guard let key: NodeKey = node.hostKey else { continue }
      let peer: PeerReference = cluster.peer(of: node.name)
      members[peer.name] = Member(
        key: key.key, nickname: peer.nickname, isPending: key.state == .offered)
    }
  }
}
