// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials

/// The nodes of the cluster, kept current: listed once, then watched from where the last watch
/// ended.
struct NodeWatch {
  /// One line of a watch.
  private enum Event: Decodable {
    case present(ClusterNode, version: String)
    case deleted(ClusterNode, version: String)
    case bookmark(version: String)
    case refused(Refusal)

    private enum Key: CodingKey { case type, object, metadata, resourceVersion }

    init(from decoder: any Decoder) throws {
      let event = try decoder.container(keyedBy: Key.self)
      let type = try event.decode(String.self, forKey: .type)
      guard type != "ERROR" else {
        self = .refused(try event.decode(Refusal.self, forKey: .object))
        return
      }
      let version = try event.nestedContainer(keyedBy: Key.self, forKey: .object)
        .nestedContainer(keyedBy: Key.self, forKey: .metadata)
        .decode(String.self, forKey: .resourceVersion)
      let node = { try event.decode(ClusterNode.self, forKey: .object) }
      switch type {
      case "ADDED", "MODIFIED": self = .present(try node(), version: version)
      case "DELETED": self = .deleted(try node(), version: version)
      default: self = .bookmark(version: version)
      }
    }
  }

  /// A watch that has lasted so long shows that the server is well.
  private static let healthyTime: Duration = .seconds(30)

  /// By name; nil until they are listed, and as they were last while the server does not answer.
  private(set) var nodes: [String: ClusterNode]?

  private let server: APIServer
  /// Nil: they have to be listed.
  private var version: String?
  private var transfer: (any Transfer)?
  /// The beginning of an event whose end has not arrived.
  private var line: [UInt8] = []
  private var backoff: Backoff = Backoff()
  /// When the transfer has begun, or the next one may.
  private var start: ContinuousClock.Instant?

  init(_ server: APIServer) { self.server = server }

  /// Takes in what has happened; waits for a second at most if nothing has.
  mutating func advance(at now: ContinuousClock.Instant) {
    if let start, now < start { return Host.sleep(min(start - now, .seconds(1))) }
    do throws(KubeError) {
      guard let transfer else { return try begin(at: now) }
      let piece = try transfer.next()
      if ![0, 200].contains(piece.status) { _ = try transfer.body(from: piece) }
      try take(piece.bytes)
      guard piece.isLast else { return }
    } catch {
      // 410: the server has forgotten our version. 504: it has not come as far, after a restore.
      if error.status == 410 || error.status == 504 { version = nil }
      if error.status != 410 { Log.warning("\(error)") }
    }
    if let start, now - start >= Self.healthyTime { backoff = Backoff() }
    (transfer, line, start) = (nil, [], now + backoff.next())
  }

  private mutating func begin(at now: ContinuousClock.Instant) throws(KubeError) {
    start = now
    if let version {
      transfer = try server.watch(after: version)
    } else {
      let list = try server.nodes()
      (nodes, version) = (list.nodes, list.version)
    }
  }

  private mutating func take(_ bytes: [UInt8]) throws(KubeError) {
    do throws(KubeError) {
      var rest = bytes[...]
      while let end = rest.firstIndex(of: UInt8(ascii: "\n")) {
        line += rest[..<end]
        if !line.isEmpty { try apply(APIServer.decode(Event.self, Data(line))) }
        (line, rest) = ([], rest[(end + 1)...])
      }
      line += rest
      guard line.count <= APIServer.answerLengthMax, nodes?.count ?? 0 <= APIServer.nodeCountMax
      else { throw APIServer.tooLong }
    } catch {
      // From the same version the same would come again.
      version = nil
      throw error
    }
  }

  private mutating func apply(_ event: Event) throws(KubeError) {
    switch event {
    case .present(let node, let next):
      // Most events are about something else; untouched, the nodes compare as equal at once.
      if nodes?[node.name] != node { nodes?[node.name] = node }
      version = next
    case .deleted(let node, let next):
      nodes?[node.name] = nil
      version = next
    case .bookmark(let next): version = next
    case .refused(let refusal): throw KubeError(refusal: refusal.code ?? 500, refusal.message)
    }
  }
}
