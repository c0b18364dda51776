// SPDX-License-Identifier: Apache-2.0

import APIClient
import FoundationEssentials
import HostAPI
import IPAMAPI
import Inet
import MeshAPI
import Posix
import ServiceAPI
import StatusAPI

/// Moves this node's pods from Weave Net to Weft, or back.
///
/// weftd has a peer name of its own, and takes the router's addresses over only after a trial.
/// Until then the division of the range is unchanged, so the router can return with its database.
struct NodeMove {
  struct Plan {
    let inheritance: WeaveInheritance
    let password: String?
  }

  /// The launch script of Weave Net ignores SIGTERM, so its pod ends after a grace period of 30 s.
  private static let routerTimeout: Duration = .seconds(180)
  private static let trialTimeout: Duration = .seconds(20)
  /// How long weftd must be healthy to pass the trial.
  private static let provingTime: Duration = .seconds(3)

  private let settings: Settings
  private let node: String
  private let server: KubernetesClient
  private let client: APIClient

  init(_ settings: Settings, _ server: KubernetesClient) throws(KubeError) {
    self.settings = settings
    self.server = server
    node = try settings.nodeName()
    client = APIClient(socketPath: settings.socket, timeout: .seconds(2))
  }

  /// Throws if the move cannot succeed. Changes nothing.
  func plan(for surveyed: WeaveMigrationState, on own: ClusterNode) throws(KubeError) -> Plan {
    guard let process: String = WeaveRouter.findProcess() else {
      throw KubeError("Weave Net's router is not running: see the logs of its pod")
    }
    if let name: String = CNIInstaller(settings).conflistBesideWeave {
      throw KubeError(
        "the runtime would use \(name) instead of Weft's CNI configuration: delete it")
    }
    let store: String = "\(settings.storeDirectory)/weft.db"
    guard !Files.exists(store) else {
      throw KubeError("Weft has run here before: delete \(store) on the node")
    }
    guard !own.runsCRIO || surveyed.containers.isEmpty else {
      throw KubeError(
        "CRI-O would need Weave Net's router to delete the pods that it has started: drain this "
          + "node, and keep DaemonSets with a pod network off it for the move")
    }
    _ = try CNIResultCache(settings).identify(surveyed)
    let router = WeaveRouter(process: process)
    return Plan(
      inheritance: try router.inheritance(mtu: surveyed.mtu, settings), password: router.password)
  }

  // MARK: Trial

  /// Returns weftd if it has passed the trial. Otherwise the node is back with Weave Net.
  func attempt(_ plan: Plan) -> DaemonProcess? {
    do {
      let hasPeers: Bool = try configure(plan)
      try stopRouter()
      try takePods(mtu: plan.inheritance.mtu)
      let daemon = try DaemonProcess(settings)
      try prove(daemon, hasPeers: hasPeers)
      var inheritance: WeaveInheritance = plan.inheritance
      inheritance.stage = .committed
      do { try inheritance.write() } catch {
        daemon.kill()
        throw error
      }
      return daemon
    } catch {
      goBack(because: "\(error)")
      return nil
    }
  }

  /// Returns whether other nodes have a router.
  private func configure(_ plan: Plan) throws(KubeError) -> Bool {
    try plan.inheritance.write()
    if let password: String = plan.password {
      // weftd strips one newline.
      let contents = Data("\(password)\n".utf8)
      try SystemCalls.replace(WeaveInheritance.passwordPath, with: contents, mode: 0o600)
    }
    var setup = try NodeSetup(settings)
    try setup.enter(adopting: plan.inheritance.range)
    return try server.nodes().values.contains {
      $0.name != node && ($0.weave != nil || $0.mark != nil)
    }
  }

  private func stopRouter() throws(KubeError) {
    SystemCalls.delayEndOnSignals(bySeconds: 25)
    Log.info("waiting for Weave Net's router to stop")
    try server.patch(node: node, labels: [WeaveNodeState.label: WeaveNodeState.leaving])
    let deadline: ContinuousClock.Instant = .now + Self.routerTimeout
    while let process: String = WeaveRouter.findProcess() {
      while Files.linkTarget(of: "\(process)/ns/net") != nil {
        guard !SystemCalls.isEnding else { throw Self.interruption }
        guard .now < deadline else {
          throw KubeError(
            "the router has not stopped: check the DaemonSet weave-net's nodeSelector")
        }
        SystemCalls.sleep(.milliseconds(20))
      }
    }
  }

  private static var interruption: KubeError {
    KubeError("Weft's pod was interrupted during the move")
  }

  private func takePods(mtu: Int?) throws(KubeError) {
    var state = WeaveMigrationState()
    state.mtu = mtu
    // The kernel takes a moment to close the router's sockets.
    var surveyed: WeaveMigrationState?
    for _ in 0..<20 where surveyed == nil {
      surveyed = try? DaemonTasks.surveyWeave.run(state)
      if surveyed == nil { SystemCalls.sleep(.milliseconds(50)) }
    }
    state = if let surveyed { surveyed } else { try DaemonTasks.surveyWeave.run(state) }
    state = try CNIResultCache(settings).identify(state)
    try SystemCalls.replace(WeaveInheritance.journalPath, withJSON: state)
    try DaemonTasks.takeOverWeave.run(DaemonTasks.WeaveJournal(path: WeaveInheritance.journalPath))
    Log.info("\(state.containers.count) pods are taken over, on trial")
  }

  /// Throws after ending weftd, unless it becomes and stays healthy.
  private func prove(_ daemon: DaemonProcess, hasPeers: Bool) throws(KubeError) {
    let deadline: ContinuousClock.Instant = .now + Self.trialTimeout
    var healthySince: ContinuousClock.Instant = .now
    while .now - healthySince < Self.provingTime {
      SystemCalls.sleep(.milliseconds(200))
      if let code: Int32 = daemon.poll() {
        throw SystemCalls.isEnding
          ? Self.interruption
          : KubeError("weftd has exited with \(code), for the reason in its log")
      }
      guard let fault: String = fault(hasPeers: hasPeers) else { continue }
      healthySince = .now
      guard .now < deadline else {
        daemon.kill()
        throw KubeError(fault)
      }
    }
  }

  private func fault(hasPeers: Bool) -> String? {
    guard let status: StatusReport = try? client.call(API.status),
      let connections: [ConnectionReport] = try? client.call(API.listConnections)
    else { return "weftd does not answer" }
    guard status.cluster?.kubernetes?.isListed == true else {
      return "the container weft-kube has not sent the policies and Services"
    }
    guard hasPeers else { return nil }
    guard connections.contains(where: { $0.state == .established }) else {
      return "weftd has connected to no other node"
    }
    guard let allocation: AllocationReport = status.allocation, allocation.phase == .ready else {
      return "weftd has not learned the address ring"
    }
    // The router's addresses would be withheld until every owner confirms their takeover.
    let router: PeerName? = WeaveInheritance.read()?.router
    return allocation.shares.first { !$0.isReachable && $0.owner.name != router }.map {
      "the peer \($0.owner) owns addresses, and is unreachable: start it, or if it is gone for "
        + "good, run 'weave --local rmpeer \($0.owner.name)' in one pod of Weave Net"
    }
  }

  // MARK: Outcomes

  /// Returns the pods to Weave Net's bridge, lets its router start, and stops the move.
  func goBack(because reason: String) {
    Log.warning("this node goes back to Weave Net: \(reason)")
    var failure: String = reason
    do {
      let journal: String = WeaveInheritance.journalPath
      let file: String? = Files.exists(settings.daemonFile) ? settings.daemonFile : nil
      if Files.exists(journal) {
        try DaemonTasks.giveBackToWeave.run(.init(path: journal, configuration: file))
      }
    } catch {
      failure += "; recreate the node's pods, because \(error)"
    }
    let annotations: [String: String?] = [
      WeaveNodeState.failureAnnotation: failure, NodeKey.annotation: nil, NetworkMark.key: nil,
    ]
    persisting { () throws(KubeError) in
      try server.patch(
        node: node, labels: [WeaveNodeState.label: WeaveNodeState.running],
        annotations: annotations)
      try MemberFiles(settings).remove()
      for path in [settings.daemonFile, ClosedMeshRecord.defaultPath]
        + [settings.readyFile].compactMap(\.self)
      {
        try SystemCalls.remove(path)
      }
      try WeaveInheritance.remove()
    }
  }

  /// Completes a committed move. Returns weftd's exit code if it ends first.
  func finish(beside daemon: DaemonProcess) -> Int32? {
    var logged: String?
    while true {
      if let code: Int32 = daemon.poll() { return code }
      do {
        try complete()
        return nil
      } catch {
        if logged != "\(error)" { Log.warning("the move is not complete yet: \(error)") }
        logged = "\(error)"
        SystemCalls.sleep(.seconds(1))
      }
    }
  }

  private func complete() throws {
    guard var inheritance = WeaveInheritance.read() else { return }
    if let fault: String = fault(hasPeers: false) { throw KubeError(fault) }
    _ = try client.call(API.takeOver, inheritance.router.description)
    try CNIInstaller(settings).replaceWeaveConflist()
    try DaemonTasks.removeWeaveBridge.run(DaemonTasks.Empty())
    try server.patch(
      node: node, labels: [WeaveNodeState.label: nil],
      annotations: [WeaveNodeState.podsAnnotation: nil])
    inheritance.stage = .done
    try inheritance.write()
    try SystemCalls.remove(WeaveInheritance.journalPath)
    let event = PodEvent(progress: "Moved", "this node has moved from Weave Net to Weft")
    Log.info(event.message)
    try? EventPoster(server, settings)?.post(event)
  }
}
