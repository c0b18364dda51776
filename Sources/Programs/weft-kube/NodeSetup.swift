// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import HostAPI
import Inet
import MeshAPI
import Posix

/// Writes weftd's configuration from the settings and the state of the cluster.
struct NodeSetup {
  private let settings: Settings
  private let server: KubernetesClient
  private let registry: APIServerRegistry
  private let files: MemberFiles
  private let cluster: NodePeerMapping
  private let nodes: [String: ClusterNode]
  let own: ClusterNode
  private var file: DaemonConfigFile

  /// Waits for the API server. Throws if a setting is invalid.
  init(_ settings: Settings, keepsContainers: Bool = true) throws(KubeError) {
    self.settings = settings
    file = try DaemonConfigFile(settings, keepsContainers: keepsContainers)
    files = MemberFiles(settings)
    let (server, name) = (try KubernetesClient(settings), try settings.nodeName())
    self.server = server
    registry = APIServerRegistry(server: server, namespace: settings.namespace)
    // Validate here so that a bad setting fails the init container, where users look for the error.
    _ = (try settings.replacesProxy(), try settings.encryption())
    cluster = persisting { () throws(KubeError) in try server.cluster() }
    nodes = persisting { () throws(KubeError) in try server.nodes() }
    guard let own = nodes[name] else { throw KubeError(missingNode: name) }
    self.own = own
    let interface: String? = own.address.flatMap(SystemCalls.interface)
    file.place(own, among: nodes, of: cluster, interface: interface)
  }

  /// Sets aside the keys of another cluster.
  func claimCredentials() throws(KubeError) {
    try ClusterCredentials().bind(to: cluster.identity, as: cluster.peer(of: own.name).name)
  }

  /// Enters the cluster's network, and configures a weftd that serves it.
  mutating func enter(adopting weaveRange: IPv4Prefix? = nil) throws(KubeError) {
    try claimCredentials()
    let hasSecret: Bool = try takeSecret()
    let hasOtherPeers: Bool = try !settings.otherPeers().isEmpty
    let isMoving: Bool = nodes.values.contains { $0.weave != nil }
    let former: ClosedMeshRecord? = ClosedMeshRecord.read()
    let choice = EncryptionChoice(
      wanted: try settings.encryption() ?? (isMoving && !hasOtherPeers ? true : nil),
      hasSecret: hasSecret, hadKey: former?.membersFile != nil,
      hadSecret: former?.passwordFile?.hasPrefix("\(settings.secretDirectory)/") == true,
      hasWeavePassword: Files.exists(WeaveInheritance.passwordPath))
    let chooser: RangeChooser = persisting { [server] () throws(KubeError) in
      try RangeChooser(asking: server)
    }
    let wantedRange: IPv4Prefix? = try settings.range()
    let entry = NetworkEntry(
      node: own.name, wantedRange: weaveRange ?? wantedRange, votes: hasOtherPeers,
      chooser: chooser, choice: choice)
    let (range, keys) = try settle(entry)
    file.takeRange(range, excluding: chooser.exclusions(from: range))
    if isMoving, let inherited = WeaveInheritance.read() { file.take(inherited) }
    try files.remove()
    if keys != .none {
      try useNodeKeys(keys, isEnding: choice.wanted == false)
    } else if !hasSecret, choice.wanted == false {
      file.acceptOpenPeers()
    }
    try write(protection: hasSecret || keys != .none ? "encrypted" : "not encrypted")
  }

  /// Configures a weftd that only adopts the node's state, in order to remove it.
  mutating func prepareRemoval() throws(KubeError) {
    file.takeRange(own.mark?.range ?? RangeChooser.defaultRange, excluding: [])
    let hasPassword: Bool = Files.exists("\(settings.secretDirectory)/password")
    let needsToken: Bool = try usesToken()
    let wasClosed: Bool = needsToken || ClosedMeshRecord.read() != nil
    if hasCertificate || hasPassword && !needsToken {
      _ = try takeSecret()
    } else if wasClosed {
      // weftd cannot start without a secret. A random password admits no peer.
      let folder: String = URL(filePath: settings.daemonFile).deletingLastPathComponent().path
      try SystemCalls.replace("\(folder)/password", with: Data("\(UUID())".utf8), mode: 0o600)
      _ = file.takePasswords(in: folder, exists: Files.exists)
    }
    try write(protection: "for the removal")
  }

  private func settle(
    _ entry: NetworkEntry
  ) throws(KubeError) -> (IPv4Prefix, EncryptionChoice.Mode) {
    while true {
      switch persisting({ () throws(KubeError) in try entry.run(in: registry) }) {
      case .entered(let range, let keys):
        Log.info("the cluster's range is \(range)")
        return (range, keys)
      case .refused(let error): throw error
      case .overtaken: SystemCalls.sleep(.milliseconds(100))
      }
    }
  }

  /// Whether the node has a certificate, or a token to make one.
  private var hasCertificate: Bool {
    Files.exists("\(settings.secretDirectory)/token")
      || Files.exists("\(Settings.keysDirectory)/\(KeyFiles.membership)")
  }

  private func usesToken() throws(KubeError) -> Bool {
    try settings.word("WEFT_USE_KEYS", of: ["true", "false"]) == "true" || hasCertificate
  }

  /// Returns whether the Secret protects the mesh.
  private mutating func takeSecret() throws(KubeError) -> Bool {
    let usesToken: Bool = try usesToken()
    if usesToken { file.takeToken(at: "\(settings.secretDirectory)/token") }
    return file.takePasswords(in: settings.secretDirectory, exists: Files.exists) || usesToken
  }

  /// Publishes the key before weftd starts, so that the other nodes accept its first handshakes.
  private mutating func useNodeKeys(
    _ mode: EncryptionChoice.Mode, isEnding: Bool
  ) throws(KubeError) {
    let key: [UInt8] = try DaemonTasks.publicKey.run(MemberFiles.keyPath)
    if own.hostKey?.key != key {
      let published = NodeKey(key: key, state: mode == .required ? .required : .offered)
      persisting { [registry, own] () throws(KubeError) in
        try registry.setKey(published, of: own.name)
      }
    }
    let current = persisting { [server] () throws(KubeError) in try server.nodes() }
    try files.write(MemberList(of: current, in: cluster))
    file.takeNodeKeys(files)
    let password: String = WeaveInheritance.passwordPath
    if mode == .required || isEnding { try SystemCalls.remove(password) }
    guard mode == .optional else { return }
    try files.acceptKeylessHosts(withPasswordAt: Files.exists(password) ? password : nil)
  }

  private func write(protection: String) throws(KubeError) {
    try SystemCalls.replace(settings.daemonFile, with: Data(file.text.utf8), mode: 0o644)
    Log.info(
      "wrote \(settings.daemonFile): peer \(cluster.peer(of: own.name).name), "
        + "\(nodes.count) nodes, \(protection)")
  }
}
