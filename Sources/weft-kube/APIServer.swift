// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Reports

/// The requests that are made of Kubernetes.
struct APIServer {
  /// One of them.
  struct Request {
    var path: String
    /// What is to be merged into the object; nil to read it.
    var patch: String?
    /// How long all of it may take.
    var seconds: Int = 30
  }

  /// Bytes of one page or one event at most; a node has some ten thousand.
  static let answerLengthMax: Int = 16 << 20
  /// Nodes that are kept at most; Kubernetes is made for 5,000.
  static let nodeCountMax: Int = 20_000
  /// What is said beyond these.
  static let tooLong: KubeError = KubeError(
    "the API server sends more than \(answerLengthMax) bytes at once, or more than"
      + " \(nodeCountMax) nodes: look at `kubectl get nodes -o json`")
  private static let pageLength: Int = 50

  /// Begins a request.
  let open: (Request) throws(KubeError) -> any Transfer

  /// Which cluster this is: its first namespace lives as long as it does.
  func cluster() throws(KubeError) -> Cluster {
    struct Namespace: Decodable {
      struct Metadata: Decodable { let uid: String }
      let metadata: Metadata
    }
    let body = try send(Request(path: "/api/v1/namespaces/kube-system"))
    return Cluster(identity: try Self.decode(Namespace.self, body).metadata.uid)
  }

  /// All nodes as they are now, or the one of a name, and where a watch goes on from them.
  func nodes(
    named name: String? = nil
  ) throws(KubeError) -> (nodes: [String: ClusterNode], version: String) {
    struct Page: Decodable {
      struct Metadata: Decodable {
        let resourceVersion: String
        let `continue`: String?
      }
      let metadata: Metadata
      let items: [ClusterNode]
    }
    var path = "/api/v1/nodes?limit=\(Self.pageLength)"
    if let name { path += "&fieldSelector=\(FormParameters.encoded("metadata.name=\(name)"))" }
    var (nodes, place): ([String: ClusterNode], String) = ([:], "")
    for _ in 0..<Self.nodeCountMax / Self.pageLength where nodes.count <= Self.nodeCountMax {
      let page = try Self.decode(Page.self, send(Request(path: path + place)))
      for node in page.items { nodes[node.name] = node }
      guard let next = page.metadata.continue, !next.isEmpty else {
        return (nodes, page.metadata.resourceVersion)
      }
      place = "&continue=\(FormParameters.encoded(next))"
    }
    throw Self.tooLong
  }

  /// Asks for all changes of nodes after a version, for some minutes.
  func watch(after version: String) throws(KubeError) -> any Transfer {
    let seconds = Int.random(in: 300...600)
    let path =
      "/api/v1/nodes?watch=true&allowWatchBookmarks=true&timeoutSeconds=\(seconds)"
      + "&resourceVersion=\(FormParameters.encoded(version))"
    return try open(Request(path: path, seconds: seconds + 30))
  }

  /// Says that a node has its network; in some clouds it gets no pods before.
  func announceNetwork(of node: String) throws(KubeError) {
    let now = Date().ISO8601Format()
    let patch = """
      {"status":{"conditions":[{"type":"NetworkUnavailable","status":"False","reason":"WeftIsUp",\
      "message":"Weft runs on this node","lastHeartbeatTime":"\(now)",\
      "lastTransitionTime":"\(now)"}]}}
      """
    _ = try send(
      Request(path: "/api/v1/nodes/\(FormParameters.encoded(node))/status", patch: patch))
  }

  /// Reads what the API server has sent.
  static func decode<Value: Decodable>(_ type: Value.Type, _ data: Data) throws(KubeError) -> Value
  {
    do { return try JSONDecoder().decode(type, from: data) } catch {
      throw KubeError("the answer is not one of Kubernetes: check KUBERNETES_SERVICE_HOST")
    }
  }

  private func send(_ request: Request) throws(KubeError) -> Data {
    let transfer = try open(request)
    return try transfer.body(from: transfer.next())
  }
}

extension APIServer {
  /// The one of the cluster that this pod runs in.
  init(_ settings: Settings) throws(KubeError) {
    let (origin, account) = (try settings.origin(), settings.accountFolder)
    self.init { (request) throws(KubeError) in
      try CurlTransfer(request, origin: origin, account: account)
    }
  }
}
