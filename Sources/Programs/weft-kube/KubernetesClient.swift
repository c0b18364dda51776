// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Reports

/// The requests that are made of Kubernetes.
struct KubernetesClient {
  /// One of them.
  struct Request {
    var path: String
    /// What is to be merged into the object; nil to read it.
    var patch: String?
    /// How long all of it may take.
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

  /// Bytes of one page or one event at most; a node has some ten thousand.
  static let responseLengthMax: Int = 16 << 20
  /// What is said beyond that.
  static let tooLong = KubeError(
    "the API server's response exceeds \(responseLengthMax) bytes: look for an oversized object")

  /// Begins a request.
  let open: (Request) throws(KubeError) -> any HTTPTransfer

  /// Which cluster this is: its first namespace lives as long as it does.
  func cluster() throws(KubeError) -> NodePeerMapping {
    struct Namespace: Decodable {
      struct Metadata: Decodable { let uid: String }
      let metadata: Metadata
    }
    let body = try send(Request(path: "/api/v1/namespaces/kube-system"))
    return NodePeerMapping(identity: try Self.decode(Namespace.self, body).metadata.uid)
  }

  /// All nodes as they are now, or the one of a name.
  func nodes(named name: String? = nil) throws(KubeError) -> [String: ClusterNode] {
    try list(ClusterNode.self, at: ClusterNode.paths[0], named: name).objects
  }

  /// The objects of a kind as they are now, by their keys, and where a watch goes on from them.
  func list<Object: WatchableResource>(
    _ kind: Object.Type, at collection: String, named name: String? = nil
  ) throws(KubeError) -> (objects: [String: Object], version: String) {
    var path = "\(collection)?limit=\(Object.pageLength)"
    if let name { path += "&fieldSelector=\(FormParameters.encoded("metadata.name=\(name)"))" }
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

  /// Asks for all changes of a collection after a version, for some minutes.
  func watch(_ collection: String, after version: String) throws(KubeError) -> any HTTPTransfer {
    let seconds = Int.random(in: 300...600)
    let path =
      "\(collection)?watch=true&allowWatchBookmarks=true&timeoutSeconds=\(seconds)"
      + "&resourceVersion=\(FormParameters.encoded(version))"
    return try open(Request(path: path, seconds: seconds + 30))
  }

  /// Sets the condition `NetworkUnavailable` of a node, or with nil removes it.
  func set(_ verdict: NetworkCondition.Verdict?, of node: String) throws(KubeError) {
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

  /// Whether a pod of Weft in a namespace is ready on a node.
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

  /// Reads what the API server has sent.
  static func decode<Value: Decodable>(_ type: Value.Type, _ data: Data) throws(KubeError) -> Value
  {
    do { return try JSONDecoder().decode(type, from: data) } catch {
      throw KubeError(
        "the response is not from a Kubernetes API server: check KUBERNETES_SERVICE_HOST")
    }
  }

  private func send(_ request: Request) throws(KubeError) -> Data {
    let transfer = try open(request)
    return try transfer.body(from: transfer.next(waiting: true))
  }
}

extension KubernetesClient {
  /// The one of the cluster that this pod runs in.
  init(_ settings: Settings) throws(KubeError) {
    let (origin, account) = (try settings.origin(), settings.accountDirectory)
    self.init { (request) throws(KubeError) in
      try CurlTransfer(request, origin: origin, account: account)
    }
  }
}
