// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import HostAPI
import Inet
import Posix

/// Runs in weftd's container while `WEFT_FROM_WEAVE` is set. Waits for this node's turn to move
/// from Weave Net, and becomes weftd on a node that has nothing to move.
struct WeaveReplacement {
  private static let period: Duration = .seconds(1)
  /// How often the pods are surveyed although the bridge's ports are the same.
  private static let surveyPeriod: Duration = .seconds(10)

  private let settings: Settings
  private let node: String
  private let server: KubernetesClient
  private let installation: CNIInstaller
  private let move: NodeMove
  private let poster: EventPoster?
  private var watch: ResourceWatcher<ClusterNode>
  /// The last survey, with the bridge's ports at that time.
  private var survey: (ports: [String], state: WeaveMigrationState, time: ContinuousClock.Instant)?
  private var schedule = EventSchedule()
  private var logged: PodEvent?

  init(_ settings: Settings) throws(KubeError) {
    self.settings = settings
    node = try settings.nodeName()
    server = try KubernetesClient(settings)
    installation = CNIInstaller(settings)
    move = try NodeMove(settings, server)
    poster = EventPoster(server, settings)
    watch = ResourceWatcher(server)
  }

  /// Returns weftd's exit code.
  mutating func run() throws(KubeError) -> Int32 {
    // A rollout can start a second pod while the first one waits.
    let lock: Int32? = SystemCalls.openLock("\(settings.socket).weave")
    while let lock, !SystemCalls.lock(lock) { SystemCalls.sleep(Self.period) }
    var daemon: DaemonProcess?
    while daemon == nil {
      switch WeaveInheritance.read()?.stage {
      case .trial?: move.goBack(because: "Weft's pod was interrupted during the move")
      case .committed?:
        try configure()
        daemon = try DaemonProcess(settings)
      case .done?, nil:
        if isFreeOfWeave() {
          try configure()
          try SystemCalls.execute(DaemonProcess.command(settings))
        }
        guard let plan: NodeMove.Plan = awaitTurn() else { continue }
        guard !hasNewerPod() else {
          Log.info("the move is left to a newer pod of this node")
          if let lock { SystemCalls.unlock(lock) }
          while true { SystemCalls.sleep(.seconds(3600)) }
        }
        daemon = move.attempt(plan)
        if daemon == nil, SystemCalls.isEnding { return 0 }
        SystemCalls.endOnSignals()
        // The watch may not show the failure yet.
        watch = ResourceWatcher(server)
      }
    }
    if let daemon, let code: Int32 = move.finish(beside: daemon) { return code }
    if let lock { SystemCalls.unlock(lock) }
    return daemon?.supervise() ?? 0
  }

  /// Writes weftd's configuration, unless an earlier run of this container has.
  private func configure() throws(KubeError) {
    guard !Files.exists(settings.daemonFile) else { return }
    var setup = try NodeSetup(settings)
    try setup.enter()
  }

  private var hasWeave: Bool {
    let hasBridge: Bool = SystemCalls.hasInterface(WeaveNetCheck.bridge)
    return WeaveNetCheck.obstacle(installation, hasBridge: hasBridge) != nil
  }

  /// A new node waits for the end of the move, because it does not know the routers' password.
  private mutating func isFreeOfWeave() -> Bool {
    guard !hasWeave else { return false }
    guard !installation.hasEverServed, WeaveInheritance.read() == nil else { return true }
    while watch.advance(at: .now) {}
    return watch.objects?.values.allSatisfy { $0.weave == nil } == true
  }

  /// Waits a moment. Returns a plan if this node can move now.
  private mutating func awaitTurn() -> NodeMove.Plan? {
    SystemCalls.sleep(Self.period)
    while watch.advance(at: .now) {}
    _ = watch.takeChanges()
    guard let nodes: [String: ClusterNode] = watch.objects, watch.isWatching else { return nil }
    guard let own: ClusterNode = nodes[node], let state: WeaveNodeState = own.weave else {
      report(
        hasWeave
          ? PodEvent(
            warning: "MoveWaiting",
            "this node has Weave Net, but not the label \(WeaveNodeState.label): check that the "
              + "DaemonSet is kube-system/weave-net, and run 'helm upgrade --reuse-values'")
          : PodEvent(progress: "MoveQueued", "this node joins once all have left Weave Net"))
      return nil
    }
    do {
      guard !state.isLeaving else {
        move.goBack(because: "Weft's pod was interrupted during the move")
        watch = ResourceWatcher(server)
        return nil
      }
      let plan: NodeMove.Plan = try prepare(own, publishedAs: state)
      guard let obstacle = WeaveNodeState.obstacle(to: node, among: nodes) else { return plan }
      report(obstacle)
    } catch {
      report(PodEvent(warning: "MoveWaiting", "this node cannot leave Weave Net yet: \(error)"))
    }
    return nil
  }

  /// Checks all that can be known before the router stops, and publishes the node's pods.
  private mutating func prepare(
    _ own: ClusterNode, publishedAs state: WeaveNodeState
  ) throws(KubeError) -> NodeMove.Plan {
    let ports: [String] = Files.entries(of: "/sys/class/net/\(WeaveNetCheck.bridge)/brif").sorted()
    let surveyed: WeaveMigrationState
    if let survey, survey.ports == ports, .now - survey.time < Self.surveyPeriod,
      survey.state.containers.allSatisfy({ !$0.pair.addresses.isEmpty })
    {
      surveyed = survey.state
    } else {
      surveyed = try DaemonTasks.previewWeave.run(DaemonTasks.Empty())
      survey = (ports, surveyed, .now)
    }
    var pods: [String: MACAddress] = [:]
    for pair in surveyed.containers.map(\.pair) {
      for prefix in pair.addresses { pods["\(prefix.address)"] = pair.mac }
    }
    func publish() throws(KubeError) {
      guard pods != state.pods else { return }
      try server.patch(
        node: node, annotations: [WeaveNodeState.podsAnnotation: WeaveNodeState.text(of: pods)])
    }
    // The first publication lets other nodes move, and so waits for the checks.
    if state.pods != nil { try publish() }
    let plan: NodeMove.Plan = try move.plan(for: surveyed, on: own)
    if state.pods == nil { try publish() }
    return plan
  }

  private func hasNewerPod() -> Bool {
    let pods: [PodObject] = persisting { () throws(KubeError) in
      let label: String = "app.kubernetes.io/name=weft"
      return try server.list(PodObject.self, at: PodObject.paths[0], labelled: label).objects
    }.values.filter { $0.isWefts(on: node, in: settings.namespace) }
    guard let own = pods.first(where: { $0.metadata.uid == settings["WEFT_POD_UID"] }) else {
      return false
    }
    return pods.contains { $0.claim > own.claim }
  }

  private mutating func report(_ event: PodEvent) {
    if event != logged { Log.info(event.message) }
    logged = event
    guard let poster else { return }
    let warnings: [PodEvent] = event.isWarning ? [event] : []
    try? schedule.advance(to: warnings, isComplete: true, at: .now, post: poster.post)
  }
}
