// SPDX-License-Identifier: Apache-2.0

/// Decides whether a cluster uses the keys of its Nodes, and how a starting node joins in.
///
/// Every node can write the record, so a record never turns off what a node has had on.
struct EncryptionChoice {
  enum Mode {
    /// The node has no key of this kind. It is open, unless there is a Secret.
    case none
    /// The node has a key, and also accepts hosts without one.
    case optional
    case required
  }

  /// `WEFT_ENCRYPTION`; nil for `auto`.
  var wanted: Bool?
  /// Whether a Secret holds a password or a token, which take precedence.
  var hasSecret: Bool = false
  /// Whether this node's weftd last ran with a key of this kind.
  var hadKey: Bool = false
  /// Whether this node's weftd last ran with the Secret's password.
  var hadSecret: Bool = false
  var hasWeavePassword: Bool = false

  /// Returns why a node must not start under `record`, because it would split or open the cluster.
  func obstacle(under record: NetworkRecord, among nodes: some Collection<ClusterNode>) -> String? {
    if hasSecret, Self.isRequired(among: nodes) {
      return "this cluster uses the keys of its Nodes, and would refuse a node with the Secret "
        + "weft: delete the Secret, and create it only after encryption has been turned off"
    }
    guard record.encryption == .starting else { return nil }
    if hadSecret {
      return "this node last ran with the password in the Secret weft, and would now accept any "
        + "host: restore the Secret, or set WEFT_ENCRYPTION=false first"
    }
    guard record.hasWeavePassword, !hasWeavePassword else { return nil }
    let behind: [String] = Self.stragglers(among: nodes)
    return "this node does not know Weave Net's password, and joins once all nodes have a key"
      + (behind.isEmpty ? "" : ": move or delete \(ClusterNode.title(of: behind))")
  }

  /// Returns what the record must say. `recorded` is nil if the cluster has never had a network.
  func encryption(
    after recorded: NetworkRecord.Encryption?, among nodes: some Collection<ClusterNode>,
    hasOtherPeers: Bool
  ) -> NetworkRecord.Encryption {
    if hasSecret || wanted == false { return .off }
    if recorded == .on || Self.isRequired(among: nodes) { return .on }
    guard let recorded else { return hasOtherPeers && wanted == nil ? .off : .on }
    let hasBegun: Bool = recorded == .starting || hadKey || nodes.contains { $0.hostKey != nil }
    return wanted == true || hasBegun ? .starting : .off
  }

  func mode(
    under encryption: NetworkRecord.Encryption, among nodes: some Collection<ClusterNode>
  ) -> Mode {
    switch encryption {
    case .on: .required
    case .starting: .optional
    // Without its key, this node would be refused by those that still require one.
    case .off: !hasSecret && Self.isRequired(among: nodes) ? .optional : .none
    }
  }

  static func isRequired(among nodes: some Collection<ClusterNode>) -> Bool {
    nodes.contains { $0.hostKey?.state == .required }
  }

  /// Returns the nodes that would be cut off if keys were required now, sorted.
  static func stragglers(among nodes: some Collection<ClusterNode>) -> [String] {
    nodes.filter { node in
      let hasRouter: Bool = node.mark != nil || node.showsRouter || node.weave != nil
      return hasRouter && (node.hostKey?.state ?? .offered) == .offered
    }.map(\.name).sorted()
  }
}
