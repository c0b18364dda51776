// SPDX-License-Identifier: Apache-2.0

import APIClient
import FoundationEssentials
import IPAMAPI
import Inet
import MeshAPI
import Posix

/// The weft-kube subcommands.
enum Command {
  private static let usage = """
    usage: weft-kube prepare | follow | ready | remove | rest | --version | --help

      prepare   write weftd's configuration and install weft-cni on the host
      follow    watch nodes, pods, policies and services and send them to weftd;
                install the CNI configuration after the first sync
      ready     exit 0 if weftd can allocate addresses and WEFT_READY_FILE, if set, exists;
                fails while another CNI plugin keeps Weft from serving a new node
      remove    uninstall Weft from the host; its pods lose their network
      rest      sleep until stopped

    Runs in the pods defined in configs/kubernetes. It is configured by environment
    variables, which docs/how-to/kubernetes.md lists.
    """

  /// Runs a subcommand and returns the exit code.
  static func run(_ arguments: [String]) -> Int32 {
    let settings = Settings(ProcessInfo.processInfo.environment)
    SystemCalls.endOnSignals()
    do throws(KubeError) {
      switch arguments {
      case ["prepare"]: try prepare(settings)
      case ["follow"]: try track(settings)
      case ["ready"]: try checkReadiness(settings)
      case ["remove"]: try remove(settings)
      case ["rest"]: while true { SystemCalls.sleep(.seconds(3600)) }
      case ["--version"]: print(Version.withBuildKind)
      case ["--help"], ["-h"]: print(usage)
      default:
        SystemCalls.logError(usage)
        return 64
      }
      return 0
    } catch {
      SystemCalls.logError("weft-kube: \(error)")
      return 1
    }
  }

  private static func prepare(_ settings: Settings) throws(KubeError) {
    // First, because the pod hardly runs on a busy node without it. `follow` reports a failure.
    var share: CPUShare? = try CPUShare(settings)
    _ = share?.enforce()
    let own: ClusterNode = try writeConfiguration(settings, isRemoving: false)
    let installation = CNIInstaller(settings)
    if NodeNetworkCondition.isMistaken(own, isSelected: installation.isSelected) {
      let server = try KubernetesClient(settings)
      persisting { () throws(KubeError) in try server.withdrawCondition(of: own.name) }
    }
    // The kubelet shows the message of a failed init container, and keeps trying.
    if let obstacle: KubeError = weaveNet(beside: installation) {
      let event = PodEvent(warning: "WeaveNetRunning", obstacle.description)
      try? EventPoster(try KubernetesClient(settings), settings)?.post(event)
      throw obstacle
    }
    try installation.installProgram()
  }

  private static func remove(_ settings: Settings) throws(KubeError) {
    let server = try KubernetesClient(settings)
    let removal = NodeUninstaller(settings)
    try removal.check()
    let own: ClusterNode = try writeConfiguration(settings, isRemoving: true)
    let isBesideWeaveNet: Bool = weaveNet(beside: CNIInstaller(settings)) != nil
    try removal.run(startsDaemon: !isBesideWeaveNet || SystemCalls.hasInterface("weft0"))
    // Delete Weft's condition: it blocks scheduling, and the next network plugin may not clear it.
    persisting { () throws(KubeError) in
      let current: ClusterNode? = try server.nodes(named: own.name)[own.name]
      if current?.verdict != nil { try server.withdrawCondition(of: own.name) }
      let registry = APIServerRegistry(server: server, namespace: settings.namespace)
      if current?.mark != nil { try registry.setMark(nil, of: own.name) }
    }
    Log.info("Weft is removed from this node")
  }

  private static func weaveNet(beside installation: CNIInstaller) -> KubeError? {
    WeaveNetCheck.obstacle(installation, hasBridge: SystemCalls.hasInterface(WeaveNetCheck.bridge))
  }

  /// Completes weftd's configuration from the cluster state and writes it. Returns this node.
  private static func writeConfiguration(
    _ settings: Settings, isRemoving: Bool
  ) throws(KubeError) -> ClusterNode {
    var file = try DaemonConfigFile(settings, keepsContainers: !isRemoving)
    let (server, name) = (try KubernetesClient(settings), try settings.nodeName())
    // Validate here so that a bad setting fails the init container, where users look for the error.
    _ = try settings.replacesProxy()
    let cluster = persisting { () throws(KubeError) in try server.cluster() }
    let nodes = persisting { () throws(KubeError) in try server.nodes() }
    guard let own = nodes[name] else { throw KubeError(missingNode: name) }
    if !isRemoving, weaveNet(beside: CNIInstaller(settings)) == nil {
      try ClusterCredentials().bind(to: cluster.identity, as: cluster.peer(of: name).name)
      let chooser: RangeChooser = persisting { () throws(KubeError) in try .init(asking: server) }
      let range: IPv4Prefix = try enterNetwork(settings, server, chooser)
      file.takeRange(range, excluding: chooser.exclusions(from: range))
    } else {
      file.takeRange(own.mark?.range ?? RangeChooser.defaultRange, excluding: [])
    }
    file.place(
      own, among: nodes, of: cluster, interface: own.address.flatMap(SystemCalls.interface))
    var secrets: String = settings.secretDirectory
    let hasCredentials: Bool =
      FileManager.default.fileExists(atPath: "\(secrets)/token")
      || FileManager.default.fileExists(atPath: "\(Settings.keysDirectory)/membership")
    let usesKeys: Bool =
      try settings.word("WEFT_USE_KEYS", of: ["true", "false"]) == "true" || hasCredentials
    let hasLostSecret: Bool = ClosedMeshRecord.read() != nil && !Files.exists("\(secrets)/password")
    if usesKeys || hasLostSecret, !hasCredentials, isRemoving {
      // Removal needs weftd, which cannot start without a secret. A random password admits no peer.
      secrets = URL(filePath: settings.daemonFile).deletingLastPathComponent().path
      try SystemCalls.replace("\(secrets)/password", with: Data("\(UUID())".utf8), mode: 0o600)
    } else if usesKeys {
      file.takeToken(at: "\(secrets)/token")
    }
    let hasPassword = file.takePasswords(in: secrets) { FileManager.default.fileExists(atPath: $0) }
    try SystemCalls.replace(settings.daemonFile, with: Data(file.text.utf8), mode: 0o644)
    Log.info(
      "wrote \(settings.daemonFile): peer \(cluster.peer(of: name).name), \(nodes.count) nodes,"
        + (usesKeys || hasPassword ? " encrypted" : " not encrypted"))
    return own
  }

  /// Marks this Node, and returns the cluster's range.
  private static func enterNetwork(
    _ settings: Settings, _ server: KubernetesClient, _ chooser: RangeChooser
  ) throws(KubeError) -> IPv4Prefix {
    let entry = NetworkEntry(
      node: try settings.nodeName(), wantedRange: try settings.range(),
      votes: try !settings.otherPeers().isEmpty, chooser: chooser)
    let registry = APIServerRegistry(server: server, namespace: settings.namespace)
    while true {
      switch persisting({ () throws(KubeError) in try entry.run(in: registry) }) {
      case .entered(let range):
        Log.info("the cluster's range is \(range)")
        return range
      case .refused(let error): throw error
      case .overtaken: SystemCalls.sleep(.milliseconds(100))
      }
    }
  }

  private static func track(_ settings: Settings) throws(KubeError) {
    let (server, options) = (try KubernetesClient(settings), try NodeReconciler.Options(settings))
    var mirror = try ClusterCache(server, settings)
    var readyFile: String? = settings.readyFile
    if let readyFile { try SystemCalls.remove(readyFile) }
    let cluster = persisting { () throws(KubeError) in try server.cluster() }
    let client = APIClient(socketPath: settings.socket)
    var installation = CNIInstaller(settings, cluster: cluster.identity)
    var reconciler = NodeReconciler(options, cluster, server, client, installation)
    var sender = ClusterStateSender { .now }
    var health = try NodeHealthReporter(server, settings)
    var turn = NodeLeaderLock(socket: settings.socket)
    SystemCalls.delayEndOnSignals()
    while !SystemCalls.isEnding {
      let mayHaveMore: Bool = mirror.advance(at: .now)
      let (hasTurn, hadDelivered): (Bool, Bool) = (turn.take(), sender.hasDelivered)
      let daemon: FileStatus? = hasTurn ? try? Files.status(of: settings.socket) : nil
      sender.runIfDue(
        to: &mirror, daemon: daemon.map(AnyHashable.init), client)
      // Encoding the full state takes many times the cache's memory.
      if sender.hasDelivered, !hadDelivered { SystemCalls.trimMemory() }
      installation.runIfDue(to: sender, hasAddress: reconciler.isExposed, at: .now)
      if hasTurn, let nodes = mirror.nodes { reconciler.runIfDue(to: nodes, at: .now) }
      health.runIfDue(
        installation, failures: reconciler.problems, pods: Array(mirror.ownPods.values), at: .now)
      mirror.problems = health.ownProblems
      if let path = readyFile, hasTurn ? sender.hasDelivered : mirror.isListed {
        try SystemCalls.replace(path, with: Data(), mode: 0o644)
        readyFile = nil
      }
      guard !mayHaveMore else { continue }
      // Poll, because no event signals a weftd restart or the end of a backoff.
      let usual: Duration = sender.hasDelivered ? .milliseconds(500) : .milliseconds(100)
      CurlTransfer.wait(
        for: mirror.transfers, atMost: min(usual, sender.pause(for: mirror) ?? usual))
    }
    guard turn.leave(), reconciler.hasServed else { return }
    try server.set(.stopped, of: options.node)
    Log.info("NetworkUnavailable is set to True because this pod is terminating")
  }

  private static func checkReadiness(_ settings: Settings) throws(KubeError) {
    if let path = settings.readyFile, !Files.exists(path) {
      throw KubeError("this container has not started yet: see its log")
    }
    if let obstacle: Problem = CNIInstaller(settings).obstacle { throw KubeError(obstacle.message) }
    let client = APIClient(socketPath: settings.socket, timeout: .seconds(4))
    let report: AllocationReport
    do { report = try client.call(API.allocation) } catch { throw KubeError("\(error)") }
    guard report.phase == .ready else {
      throw KubeError("cannot allocate addresses (\(report.phase)): see `weft status ipam`")
    }
  }

  /// Retries until success. On a new node the API server is unreachable until kube-proxy starts.
  private static func persisting<Value>(_ body: () throws(KubeError) -> Value) -> Value {
    var backoff = Backoff()
    while true {
      do { return try body() } catch {
        Log.warning("\(error)")
        SystemCalls.sleep(backoff.next(after: error))
      }
    }
  }
}
