// SPDX-License-Identifier: Apache-2.0

import APIClient
import HostAPI
import MeshAPI
import Posix
import StatusAPI

/// Keeps weftd's members equal to the keys on the Nodes, publishes this node's key, and requires
/// keys once every node has one.
///
/// Each pod of a node keeps its own files current, since weftd may restart in either.
struct KeyReconciler {
  private static let period: Duration = .seconds(1)
  /// The least time between two reloads, while Nodes keep changing.
  private static let pauseMin: Duration = .milliseconds(200)
  /// How many nodes report a malformed key.
  private static let reporterCount: Int = 3

  private let node: String
  private let cluster: NodePeerMapping
  /// Whether `WEFT_ENCRYPTION` is false.
  private let isEnding: Bool
  private let files: MemberFiles
  private let registry: APIServerRegistry
  private let daemon: APIClient
  private var nodes: [String: ClusterNode] = [:]
  private var lastRound: ContinuousClock.Instant?
  private var written: MemberList?
  /// The API socket of the daemon that has read the current files.
  private var socket: FileStatus?
  /// What that daemon has reported since.
  private var report: MembershipReport?
  /// Whether a pod without a key has ensured that its Node has none.
  private var hasWithdrawn: Bool = false
  private var backoff = Backoff()
  /// The earliest time for a request after a failure of the API server.
  private var nextRequest: ContinuousClock.Instant?
  private var failure: String?

  init(
    _ settings: Settings, _ cluster: NodePeerMapping, _ server: KubernetesClient
  ) throws(KubeError) {
    node = try settings.nodeName()
    self.cluster = cluster
    isEnding = try settings.encryption() == false
    files = MemberFiles(settings)
    registry = APIServerRegistry(server: server, namespace: settings.namespace)
    daemon = APIClient(socketPath: settings.socket, timeout: .seconds(10))
  }

  /// `speaksForNode` is true in the one pod that may write to the Node.
  mutating func runIfDue(
    to nodes: [String: ClusterNode], speaksForNode: Bool, at now: ContinuousClock.Instant
  ) {
    if let lastRound, now - lastRound < Self.period {
      guard now - lastRound >= Self.pauseMin, nodes != self.nodes else { return }
    }
    self.nodes = nodes
    defer { lastRound = .now }
    do {
      // First, because a deleted Node must be refused even if no request succeeds.
      if files.usesKeys { try updateDaemon() }
      guard now >= nextRequest ?? now else { return }
      try updateCluster(speaksForNode: speaksForNode)
      (failure, backoff) = (nil, Backoff())
    } catch {
      if failure != "\(error)" { Log.warning("cannot update the members: \(error)") }
      failure = "\(error)"
      if let refusal = error as? KubeError, now >= nextRequest ?? now {
        nextRequest = .now + backoff.next(after: refusal)
      }
    }
  }

  private mutating func updateDaemon() throws {
    let list = MemberList(of: nodes, in: cluster)
    if list != written {
      try files.write(list)
      (written, socket) = (list, nil)
    }
    let current: FileStatus? = try? Files.status(of: daemon.socketPath)
    guard current == nil || current != socket else { return }
    report = nil
    // Other checks report a daemon that is not running. It reads the files when it starts.
    guard let reload: ReloadReport = try? daemon.call(API.reload) else { return }
    guard reload.errors.isEmpty else {
      throw KubeError("weftd refuses to reload: \(reload.errors.joined(separator: "; "))")
    }
    report = try daemon.call(API.status).mesh?.membership
    socket = current
  }

  private mutating func updateCluster(speaksForNode: Bool) throws {
    guard let own: ClusterNode = nodes[node] else { return }
    guard files.usesKeys else { return speaksForNode ? try withdraw(from: own) : () }
    if !isEnding, files.acceptsKeylessHosts, stragglers.isEmpty { try requireKeys() }
    guard speaksForNode, let report, let key: [UInt8] = report.publicKey.flatMap(KeyText.decode)
    else { return }
    let state: NodeKey.State = report.migration == nil ? .required : isEnding ? .offered : .active
    let published = NodeKey(key: key, state: state)
    if own.hostKey != published { try registry.setKey(published, of: node) }
  }

  /// Runs only once, because the next pod of this node may publish a key before it takes over.
  private mutating func withdraw(from own: ClusterNode) throws {
    guard !hasWithdrawn else { return }
    if own.hostKey != nil || own.hasMalformedKey {
      guard let status: StatusReport = try? daemon.call(API.status),
        status.mesh?.membership?.publicKey == nil
      else { return }
      try registry.setKey(nil, of: node)
    }
    hasWithdrawn = true
  }

  private var stragglers: [String] {
    EncryptionChoice.isRequired(among: nodes.values)
      ? [] : EncryptionChoice.stragglers(among: nodes.values)
  }

  private mutating func requireKeys() throws {
    let stored: VersionedRecord = try registry.record()
    if var record: NetworkRecord = stored.record, record.encryption != .on {
      // A pod with WEFT_ENCRYPTION=false has started meanwhile.
      guard record.encryption == .starting else { return }
      record.encryption = .on
      guard try registry.replace(stored, by: record) else { return }
    }
    try files.requireKeys()
    Log.info("every node has a key, so hosts without one are refused from now on")
    socket = nil
    try updateDaemon()
  }

  var warnings: [PodEvent] {
    let failures: [String] = failure.map { ["cannot update the members: \($0)"] } ?? []
    guard files.usesKeys else { return failures.map { PodEvent(warning: "NodeSetupFailed", $0) } }
    return failures.map { PodEvent(warning: "NodeSetupFailed", $0) } + malformedKeys
      + (transition.map { [PodEvent(warning: "EncryptionIncomplete", $0)] } ?? [])
  }

  private var transition: String? {
    guard files.acceptsKeylessHosts else { return nil }
    guard isEnding else {
      return stragglers.isEmpty
        ? nil
        : "hosts without a key are still accepted, for the sake of "
          + "\(ClusterNode.title(of: stragglers)): let the rollout finish, or delete the Nodes "
          + "that are gone"
    }
    let closed: [String] = nodes.values.filter { $0.hostKey?.state == .required }.map(\.name)
      .sorted()
    return closed.isEmpty
      ? "traffic is still encrypted: restart the DaemonSet once more to turn encryption off"
      : "traffic stays encrypted for the sake of \(ClusterNode.title(of: closed)): let the rollout "
        + "finish, or delete the Nodes that are gone, and then restart the DaemonSet once more"
  }

  private var malformedKeys: [PodEvent] {
    let reporters: [String] = nodes.values.filter { $0.hostKey != nil }.map(\.name).sorted()
    guard reporters.prefix(Self.reporterCount).contains(node) else { return [] }
    return nodes.values.filter(\.hasMalformedKey).map {
      PodEvent(
        warning: "NodeKeyMalformed",
        "the annotation \(NodeKey.annotation) of node \($0.name) is not a key, and admits nobody: "
          + "start Weft's pod on that node, which publishes its key again")
    }
  }
}
