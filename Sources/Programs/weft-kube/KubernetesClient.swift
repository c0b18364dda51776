// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials

/// A minimal blocking client for the Kubernetes API.
struct KubernetesClient {
  struct Request {
    var path: String
    /// The body of a PATCH request; nil for GET.
    var patch: String?
    /// The body of a POST request.
    var post: String?
    /// The timeout for the whole request.
    var seconds: Int = 30
  }

  private struct Page<Object: Decodable>: Decodable {
    struct Metadata: Decodable {
      let resourceVersion: String
      let `continue`: String?
    }
    let metadata: Metadata
    let items: [Object]?
  }

  /// The limit in bytes for a list page or watch event. A Node takes tens of kilobytes.
  static let responseLengthMax: Int = 16 << 20
  /// The error for exceeding `responseLengthMax`.
  static let tooLong = KubeError(
    "the API server's response exceeds \(responseLengthMax) bytes: look for an oversized object")

  /// Starts a request.
  let open: (Request) throws(KubeError) -> any HTTPTransfer

  /// Identifies the cluster by the UID of its `kube-system` namespace.
  func cluster() throws(KubeError) -> NodePeerMapping {
    struct Namespace: Decodable {
      struct Metadata: Decodable { let uid: String }
      let metadata: Metadata
    }
    let body = try send(Request(path: "/api/v1/namespaces/kube-system"))
    return NodePeerMapping(identity: try Self.decode(Namespace.self, body).metadata.uid)
  }

  /// Lists all nodes, or only the named one.
  func nodes(named name: String? = nil) throws(KubeError) -> [String: ClusterNode] {
    try list(ClusterNode.self, at: ClusterNode.paths[0], named: name).objects
  }

  /// Lists a collection. Returns the objects by key and the resource version to watch from.
  func list<Object: WatchableResource>(
    _ kind: Object.Type, at collection: String, named name: String? = nil,
    labelled label: String? = nil
  ) throws(KubeError) -> (objects: [String: Object], version: String) {
    var path = "\(collection)?limit=\(Object.pageLength)"
    if let name { path += "&fieldSelector=\(FormParameters.encoded("metadata.name=\(name)"))" }
    if let label { path += "&labelSelector=\(FormParameters.encoded(label))" }
    var (objects, place): ([String: Object], String) = ([:], "")
    for _ in 0..<Object.countMax / Object.pageLength where objects.count <= Object.countMax {
      let page = try Self.decode(Page<Object>.self, send(Request(path: path + place)))
      for object in page.items ?? [] { objects[object.key] = object }
      guard let next = page.metadata.continue, !next.isEmpty else {
        return (objects, page.metadata.resourceVersion)
      }
      place = "&continue=\(FormParameters.encoded(next))"
    }
    throw Object.tooMany
  }

  /// Starts a watch from a resource version, with a random timeout of 5 to 10 minutes.
  func watch(_ collection: String, after version: String) throws(KubeError) -> any HTTPTransfer {
    let seconds = Int.random(in: 300...600)
    let path =
      "\(collection)?watch=true&allowWatchBookmarks=true&timeoutSeconds=\(seconds)"
      + "&resourceVersion=\(FormParameters.encoded(version))"
    return try open(Request(path: path, seconds: seconds + 30))
  }

  /// Sets a node's `NetworkUnavailable` condition, or deletes it if `verdict` is nil.
  func set(_ verdict: NodeNetworkCondition.Verdict?, of node: String) throws(KubeError) {
    let now: String = Date().ISO8601Format()
    let fields: String? = verdict.map {
      """
      "status":"\($0 == .up ? "False" : "True")","reason":"\($0.rawValue)",\
      "message":"\($0.message)","lastHeartbeatTime":"\(now)","lastTransitionTime":"\(now)"
      """
    }
    let condition: String = #"{"type":"NetworkUnavailable",\#(fields ?? #""$patch":"delete""#)}"#
    _ = try send(
      Request(
        path: "/api/v1/nodes/\(FormParameters.encoded(node))/status",
        patch: #"{"status":{"conditions":[\#(condition)]}}"#))
  }

  /// Deletes the `NetworkUnavailable` condition of a node that Weft does not serve.
  func withdrawCondition(of node: String) throws(KubeError) {
    try set(nil, of: node)
    Log.info("NetworkUnavailable is removed, because Weft does not serve this node")
  }

  /// Whether the node has a ready Weft pod.
  func hasReadyPod(on node: String, in namespace: String) throws(KubeError) -> Bool {
    struct Pod: Decodable {
      struct Condition: Decodable, Equatable { let type, status: String }
      struct Status: Decodable { let conditions: [Condition]? }
      let status: Status?
    }
    let path: String =
      "/api/v1/namespaces/\(FormParameters.encoded(namespace))/pods?labelSelector="
      + FormParameters.encoded("app.kubernetes.io/name=weft") + "&fieldSelector="
      + FormParameters.encoded("spec.nodeName=\(node)")
    let pods: [Pod] = try Self.decode(Page<Pod>.self, send(Request(path: path))).items ?? []
    return pods.contains {
      $0.status?.conditions?.contains(.init(type: "Ready", status: "True")) == true
    }
  }

  /// Sets labels and annotations of a Node, or deletes those that are nil.
  func patch(
    node: String, labels: [String: String?] = [:], annotations: [String: String?] = [:]
  ) throws(KubeError) {
    // The right to patch the status includes the metadata, but not the Node's spec.
    try patch(
      "/api/v1/nodes/\(FormParameters.encoded(node))/status",
      ["metadata": ["labels": labels, "annotations": annotations].filter { !$1.isEmpty }])
  }

  /// Sends a strategic merge patch.
  func patch(_ path: String, _ body: some Encodable) throws(KubeError) {
    guard let json: Data = try? JSONEncoder().encode(body) else {
      throw KubeError("cannot encode a change of \(path): report this as a bug")
    }
    _ = try send(Request(path: path, patch: String(decoding: json, as: UTF8.self)))
  }

  /// Creates an object, given as JSON, in a collection.
  func create(_ object: String, in collection: String) throws(KubeError) {
    _ = try send(Request(path: collection, post: object, seconds: 10))
  }

  static func decode<Value: Decodable>(_ type: Value.Type, _ data: Data) throws(KubeError) -> Value
  {
    do { return try JSONDecoder().decode(type, from: data) } catch {
      throw KubeError(
        "the response is not from a Kubernetes API server: check KUBERNETES_SERVICE_HOST")
    }
  }

  /// Returns the body of a successful response.
  func send(_ request: Request) throws(KubeError) -> Data {
    let transfer = try open(request)
    return try transfer.body(from: transfer.next(waiting: true))
  }
}

extension KubernetesClient {
  /// Creates a client with the in-cluster configuration.
  init(_ settings: Settings) throws(KubeError) {
    let (origin, account) = (try settings.origin(), settings.accountDirectory)
    self.init { (request) throws(KubeError) in
      try CurlTransfer(request, origin: origin, account: account)
    }
  }
}
