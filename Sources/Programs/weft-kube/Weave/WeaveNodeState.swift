// SPDX-License-Identifier: Apache-2.0

import Inet

/// The label and the annotations of a Node that is yet to move from Weave Net.
struct WeaveNodeState: Equatable {
  /// Weave Net's DaemonSet selects the value `running`.
  static let label: String = "weft.weave"
  static let running: String = "running"
  static let leaving: String = "leaving"
  static let podsAnnotation: String = "weft.weave-pods"
  static let failureAnnotation: String = "weft.weave-failure"

  /// Whether the node is moving now.
  var isLeaving: Bool = false
  /// The MAC addresses of the node's pods by IPv4 address, which the other nodes need for Services.
  /// Nil until Weft's pod runs on the node.
  var pods: [String: MACAddress]?
  /// Why the node has gone back to Weave Net.
  var failure: String?

  static func text(of pods: [String: MACAddress]) -> String {
    pods.map { "\($0)=\($1)" }.sorted().joined(separator: ",")
  }

  /// Returns why a node cannot move yet; nil if it is its turn. Nodes move in the order of their
  /// names.
  static func obstacle(to node: String, among nodes: [String: ClusterNode]) -> PodEvent? {
    let states: [(name: String, state: WeaveNodeState)] =
      nodes.compactMap { name, node in node.weave.map { (name, $0) } }.sorted { $0.0 < $1.0 }
    if let failed = states.first(where: { $0.state.failure != nil }) {
      return PodEvent(
        warning: "MoveStopped",
        "node \(failed.name) has gone back to Weave Net: \(failed.state.failure ?? ""). Correct "
          + "that, and run 'helm upgrade --reuse-values' to go on")
    }
    let absent: [String] = states.filter { $0.state.pods == nil }.map(\.name)
    guard absent.isEmpty else {
      return PodEvent(
        warning: "MoveWaiting",
        "Weft's pod is not prepared on \(ClusterNode.title(of: absent)): see its Events, or delete "
          + "the Nodes that are gone")
    }
    let next: String? = (states.first(where: \.state.isLeaving) ?? states.first)?.name
    guard let next, next != node else { return nil }
    return PodEvent(progress: "MoveQueued", "node \(next) moves from Weave Net first")
  }
}

extension WeaveNodeState {
  init?(labels: [String: String], annotations: [String: String]) {
    guard let value: String = labels[Self.label] else { return nil }
    self.init(isLeaving: value != Self.running, failure: annotations[Self.failureAnnotation])
    pods = annotations[Self.podsAnnotation].map { text in
      text.split(separator: ",").reduce(into: [:]) { pods, entry in
        let parts: [String] = entry.split(separator: "=").map(String.init)
        if parts.count == 2 { pods[parts[0]] = MACAddress(parts[1]) }
      }
    }
  }
}
