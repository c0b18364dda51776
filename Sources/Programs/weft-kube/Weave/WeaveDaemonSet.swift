// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials

/// Weave Net's DaemonSet, which would restart a router that Weft has stopped.
struct WeaveDaemonSet {
  static let podLabel: String = "name=weave-net"
  private static let path: String = "/apis/apps/v1/namespaces/kube-system/daemonsets/weave-net"
  /// The time for the DaemonSet controller to see the labels. Otherwise it would delete the pods.
  private static let settlingTime: Duration = .seconds(5)

  let server: KubernetesClient

  /// Ties Weave Net's pods to a label of their Nodes, without restarting any, and resumes a move
  /// that has stopped. Each node then ends its own router by changing that label.
  func confine() throws(KubeError) {
    let body: Data
    do { body = try server.send(KubernetesClient.Request(path: Self.path)) } catch {
      guard error.status == 404 else { throw error }
      return Log.info("there is no DaemonSet weave-net in kube-system, so nothing is to be moved")
    }
    let spec: JSONValue = try KubernetesClient.decode(JSONValue.self, body)["spec"]
    if spec["template"]["spec"]["nodeSelector"][WeaveNodeState.label] == .null {
      while try labelNodes() { SystemCalls.sleep(Self.settlingTime) }
      let selector: JSONValue = .object([WeaveNodeState.label: .text(WeaveNodeState.running)])
      var pod: [String: JSONValue] = ["nodeSelector": selector]
      // A node that goes back must not depend on the registry.
      for list in ["containers", "initContainers"] {
        let changes: [JSONValue] = spec["template"]["spec"][list].elements
          .filter { $0["imagePullPolicy"] == .text("Always") }
          .map { .object(["name": $0["name"], "imagePullPolicy": .text("IfNotPresent")]) }
        if !changes.isEmpty { pod[list] = .list(changes) }
      }
      let change: [String: JSONValue] = [
        "updateStrategy": .object(["type": .text("OnDelete"), "rollingUpdate": .null]),
        "template": .object(["spec": .object(pod)]),
      ]
      try server.patch(Self.path, ["spec": change])
      Log.info("the DaemonSet weave-net now runs on nodes with the label \(WeaveNodeState.label)")
    }
    for node in try server.nodes().values where node.weave?.failure != nil {
      try server.patch(node: node.name, annotations: [WeaveNodeState.failureAnnotation: nil])
      Log.info("node \(node.name) will try again")
    }
  }

  /// Returns whether a node with a pod of Weave Net lacked the label.
  private func labelNodes() throws(KubeError) -> Bool {
    let pods: [String: PodObject] =
      try server.list(PodObject.self, at: PodObject.paths[0], labelled: Self.podLabel).objects
    let served = Set<String>(pods.values.compactMap(\.spec.nodeName))
    let new: [String] = try server.nodes().values
      .filter { served.contains($0.name) && $0.weave == nil }.map(\.name)
    for name in new {
      try server.patch(node: name, labels: [WeaveNodeState.label: WeaveNodeState.running])
    }
    return !new.isEmpty
  }
}
