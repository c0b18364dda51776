// SPDX-License-Identifier: Apache-2.0

import Inet
import KubernetesAPI

/// The fields of a Kubernetes Node that Weft uses.
struct ClusterNode: Equatable {
  var name: String
  /// The address to dial first, preferring IPv4 to IPv6 and InternalIP to ExternalIP.
  var address: UnderlayAddress?
  /// The node's further addresses, in the same order.
  var otherAddresses: [UnderlayAddress] = []
  /// Whether the node's OS and architecture match the DaemonSet's selector.
  var canRunWeft: Bool = true
  var runsCRIO: Bool = false
  /// Differs after the Node is deleted and registered again.
  var uid: String?
  /// When the Node was registered, in RFC 3339.
  var created: String = ""
  var mark: NetworkMark?
  var hostKey: NodeKey?
  var hasMalformedKey: Bool = false
  /// Nil unless the node is yet to move from Weave Net.
  var weave: WeaveNodeState?
  /// Whether a condition or a pod shows that Weft or Weave Net has run on the node.
  var showsRouter: Bool = false
  /// The `NetworkUnavailable` condition; nil if absent, unknown or cleared by another CNI plugin.
  var isNetworkUnavailable: Bool?
  /// Nil unless Weft has set the `NetworkUnavailable` condition.
  var verdict: NodeNetworkCondition.Verdict?
  /// The node information that is sent to the node's own weftd.
  var facts = KubernetesState.Node()

  /// All addresses, in the order of preference.
  var addresses: [UnderlayAddress] { address.map { [$0] + otherAddresses } ?? [] }
}

extension ClusterNode {
  /// Whether Weave Net, or Weft before 0.8.0, may have a ring on the node.
  var hasUnmarkedRouter: Bool { mark == nil && showsRouter }

  /// Names the first few nodes, for a message.
  static func title(of names: [String]) -> String {
    (names.count == 1 ? "node " : "the nodes ") + names.prefix(3).joined(separator: ", ")
      + (names.count > 3 ? " and others" : "")
  }
}

extension ClusterNode: WatchableResource {
  static let paths: [String] = ["/api/v1/nodes"]
  /// Kubernetes supports 5,000 nodes.
  static let countMax: Int = 20_000
  static let pageLength: Int = 50

  var key: String { name }

  private struct Object: Decodable {
    struct Metadata: Decodable {
      let name: String
      let uid: String?
      let labels: [String: String]?
      let annotations: [String: String]?
      let creationTimestamp: String?
      let deletionTimestamp: String?
    }

    struct Spec: Decodable {
      struct Taint: Decodable { let key: String? }

      let taints: [Taint]?
    }

    struct Entry: Decodable {
      let type: String?
      let address: String?
      let status: String?
      let reason: String?
    }

    struct Status: Decodable {
      struct System: Decodable { let containerRuntimeVersion: String? }

      let nodeInfo: System?
      let addresses: [Entry]?
      let conditions: [Entry]?
    }

    let metadata: Metadata
    let spec: Spec?
    let status: Status?
  }

  init(from decoder: any Decoder) throws {
    let object = try Object(from: decoder)
    let (labels, all) = (object.metadata.labels ?? [:], object.status?.addresses ?? [])
    let usable = all.filter { $0.type == "InternalIP" } + all.filter { $0.type == "ExternalIP" }
    name = object.metadata.name
    facts.addresses = usable.compactMap { IPv4Address($0.address ?? "") }.filter(\.isUnicast)
    let others: [IPv6Address] = usable.compactMap { IPv6Address($0.address ?? "") }
    facts.ipv6Addresses = others.isEmpty ? nil : others
    facts.zone = labels["topology.kubernetes.io/zone"]
    facts.isLeaving =
      object.metadata.deletionTimestamp != nil
      || object.spec?.taints?.contains { $0.key == "ToBeDeletedByClusterAutoscaler" } == true
    let unicast: [UnderlayAddress] =
      usable.compactMap { UnderlayAddress($0.address ?? "") }.filter(\.isUnicast)
    let ranked: [UnderlayAddress] = unicast.filter { !$0.isIPv6 } + unicast.filter(\.isIPv6)
    address = ranked.first
    otherAddresses = ranked.filter { $0 != ranked.first }
    canRunWeft =
      labels["kubernetes.io/os"] == "linux"
      && ["amd64", "arm64"].contains(labels["kubernetes.io/arch"] ?? "")
    runsCRIO = object.status?.nodeInfo?.containerRuntimeVersion?.hasPrefix("cri-o:") == true
    let condition = object.status?.conditions?.first { $0.type == "NetworkUnavailable" }
    verdict = condition?.reason.flatMap(NodeNetworkCondition.Verdict.init)
    uid = object.metadata.uid
    let annotation: String? = object.metadata.annotations?[NetworkMark.key]
    mark = annotation.flatMap(NetworkMark.init)
    created = object.metadata.creationTimestamp ?? ""
    let published: String? = object.metadata.annotations?[NodeKey.annotation]
    hostKey = published.flatMap(NodeKey.init)
    hasMalformedKey = published != nil && hostKey == nil
    weave = WeaveNodeState(labels: labels, annotations: object.metadata.annotations ?? [:])
    showsRouter = annotation != nil || verdict != nil || condition?.reason == "WeaveIsUp"
    // A condition cleared by another network plugin says nothing about Weft.
    let isOurs: Bool = verdict == .up
    isNetworkUnavailable =
      condition?.status == "True" ? true : condition?.status == "False" && isOurs ? false : nil
  }
}
