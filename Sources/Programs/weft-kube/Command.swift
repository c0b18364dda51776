// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import FoundationEssentials
import IPAMAPI
import Posix

/// The weft-kube subcommands.
enum Command {
  private static let usage = """
    usage: weft-kube prepare | follow | ready | remove | rest | --version | --help
           weft-kube confine-weave | replace-weave

      prepare   write weftd's configuration and install weft-cni on the host
      follow    watch nodes, pods, policies and services and send them to weftd;
                install the CNI configuration after the first sync
      ready     exit 0 if weftd can allocate addresses and WEFT_READY_FILE, if set, exists;
                fails while another CNI plugin keeps Weft from serving a new node
      remove    uninstall Weft from the host; its pods lose their network
      rest      sleep until stopped

      confine-weave   limit the DaemonSet weave-net to the nodes that it has now
      replace-weave   wait for this node's turn, take its pods over from Weave Net, and run weftd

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
      case ["confine-weave"]: try WeaveDaemonSet(server: KubernetesClient(settings)).confine()
      case ["replace-weave"]:
        var replacement = try WeaveReplacement(settings)
        return try replacement.run()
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
    var setup = try NodeSetup(settings)
    let own: ClusterNode = setup.own
    let installation = CNIInstaller(settings)
    if NodeNetworkCondition.isMistaken(own, isSelected: installation.isSelected) {
      let server = try KubernetesClient(settings)
      persisting { () throws(KubeError) in try server.withdrawCondition(of: own.name) }
    }
    if try settings.replacesWeave() {
      // `WeaveReplacement` writes the configuration, once it has the router's settings.
      try setup.claimCredentials()
      // The file outlasts a reboot, after which the node's interface and peers may differ.
      if WeaveInheritance.read()?.stage ?? .done == .done {
        try SystemCalls.remove(settings.daemonFile)
      }
    } else if let obstacle: KubeError = weaveNet(beside: installation) {
      // The kubelet shows the message of a failed init container, and keeps trying.
      let event = PodEvent(warning: "WeaveNetRunning", obstacle.description)
      try? EventPoster(try KubernetesClient(settings), settings)?.post(event)
      throw obstacle
    } else {
      try setup.enter()
    }
    try installation.installProgram()
  }

  private static func remove(_ settings: Settings) throws(KubeError) {
    let server = try KubernetesClient(settings)
    let removal = NodeUninstaller(settings)
    try removal.check()
    var setup = try NodeSetup(settings, keepsContainers: false)
    try setup.prepareRemoval()
    let own: ClusterNode = setup.own
    let isBesideWeaveNet: Bool = weaveNet(beside: CNIInstaller(settings)) != nil
    try removal.run(startsDaemon: !isBesideWeaveNet || SystemCalls.hasInterface("weft0"))
    // Delete Weft's condition: it blocks scheduling, and the next network plugin may not clear it.
    persisting { () throws(KubeError) in
      let current: ClusterNode? = try server.nodes(named: own.name)[own.name]
      if current?.verdict != nil { try server.withdrawCondition(of: own.name) }
      let registry = APIServerRegistry(server: server, namespace: settings.namespace)
      if current?.mark != nil { try registry.setMark(nil, of: own.name) }
      if current?.hostKey != nil { try registry.setKey(nil, of: own.name) }
    }
    Log.info("Weft is removed from this node")
  }

  private static func weaveNet(beside installation: CNIInstaller) -> KubeError? {
    WeaveNetCheck.obstacle(installation, hasBridge: SystemCalls.hasInterface(WeaveNetCheck.bridge))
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
    var keys = try KeyReconciler(settings, cluster, server)
    // Until the move is final, this pod only gives weftd the members, policies and Services.
    var awaitsMove: Bool = try settings.replacesWeave()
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
      awaitsMove = awaitsMove && weaveNet(beside: installation) != nil
      if let nodes = mirror.nodes {
        keys.runIfDue(to: nodes, speaksForNode: hasTurn && !awaitsMove, at: .now)
      }
      if !awaitsMove {
        installation.runIfDue(to: sender, hasAddress: reconciler.isExposed, at: .now)
        if hasTurn, let nodes = mirror.nodes { reconciler.runIfDue(to: nodes, at: .now) }
        health.runIfDue(
          installation, warnings: reconciler.warnings + keys.warnings,
          pods: Array(mirror.ownPods.values), at: .now)
        mirror.problems = health.ownProblems
      }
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
}
