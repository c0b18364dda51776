// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Components
internal import Config
package import HostNetwork
package import Inet
internal import Logging
package import Mesh
internal import Routing
package import Store

/// The firewall settings that persist across restarts.
package struct SavedFirewall {
  static let gatewaysName: String = "addresses"

  /// Whether to masquerade, by host overlay address; true if absent.
  var masquerades: [String: Bool] = [:]
  /// The host addresses that route for other machines. Nil in a store from before version 0.5.0.
  package internal(set) var gateways: Set<IPv4Address>?

  package init() {}

  package init(_ stored: StoredState, from path: String) throws(StoreError) {
    masquerades = try stored.records(.masquerade, from: path)
    gateways = try stored.records(.gateways, from: path)[Self.gatewaysName]
  }
}

/// Manages the nftables rules for traffic between the overlay and external networks.
///
/// The rules derive from services, published ports and the host's overlay addresses. They are
/// synced on every change and every few seconds, because other software may flush them.
package final class FirewallController: Component {
  /// The interval between periodic syncs.
  private static let checkSeconds: Int = 5

  private let logger: Logger
  private let nameServer: FirewallRules.DNSListener?
  /// Whether forwarded connections keep the client's address (`keep_source`).
  private let keepsSource: Bool
  private let ipv6Prefix: ContainerIPv6Prefix?
  private var configuredHostRules: HostRules
  /// Additional UDP ports used by peers.
  private var meshPorts: [UInt16] = []
  private var wanted: SavedFirewall
  private var privatePorts: PrivatePorts
  /// The host's own overlay addresses.
  private var exposed: [IPv4Prefix] = []
  private var access = HostAccess()
  /// The address at which containers on Docker bridges use Weft's resolver; nil if they do not.
  private var bridgesResolver: IPv4Address?
  /// The subnets that may contain isolated containers.
  private var isolated: [IPv4Prefix] = []
  private var portForwards = PortForwardRules()
  /// The frontends of cluster-wide services.
  private var hostFrontends: [ServiceFrontend] = []
  private var imports: [FirewallRules.Import] = []
  private var lostBackends: Set<FirewallRules.LostBackend> = []
  private var servers: FirewallRules.NoSNATBackends?
  /// The addresses of local pods, as desired and as installed in nftables.
  private var pods: (wanted: [IPv4Address], enforced: [IPv4Address]) = ([], [])
  /// The rules last submitted. Nil while the old daemon's rules may still be installed.
  private var lastEmitted: FirewallRules? = FirewallRules()
  /// The last value sent in `ReplicatorRequest.forwardsTo`.
  private var announcedTargets: [IPv4Prefix]?
  /// The number of syncs in progress.
  private var openCount: Int = 0
  private var startedCount: Int = 0
  private var secondsToResync: Int = FirewallController.checkSeconds
  private var findings = FirewallSyncResult()

  package init(saved: SavedFirewall, _ options: ControlPlaneOptions, _ dependencies: Dependencies) {
    nameServer = options.names.map {
      FirewallRules.DNSListener(port: $0.config.port, addresses: Set($0.config.addresses))
    }
    (keepsSource, ipv6Prefix) = (options.config.firewall.keepsSource, options.ipv6Prefix)
    logger = dependencies.logger
    wanted = saved
    privatePorts = PrivatePorts(dependencies.host, prefix: options.ipv6Prefix)
    configuredHostRules = HostRules(options)
    lastEmitted?.host = configuredHostRules
  }

  /// Keeps the old daemon's rules until the first sync, by which time the host's addresses and
  /// remote DNS names are known again.
  package func takeOver() { lastEmitted = nil }

  // MARK: Events

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .hostAddresses(let prefixes):
      setMasquerade(true, of: exposed.filter { !prefixes.contains($0) }, &outbox)
      setGateway(false, of: exposed.filter { !prefixes.contains($0) }, &outbox)
      exposed = prefixes
    case .isolation(let rules): isolated = rules.subnets
    case .configured(let options): configuredHostRules = HostRules(options)
    case .hostChanged(let events)
    where privatePorts.isActive && events.contains(where: \.changesAddresses):
      if lastEmitted != nil, openCount < 2 { return reconcile(&outbox) }
      privatePorts.readInterfaces(for: frontends)
      return
    // A runtime's new bridge needs its rules before the first container uses it.
    case .hostChanged(let events) where lastEmitted != nil && hasRules:
      for case .linkChanged(let link) in events where link.kind == "bridge" {
        if openCount < 2 { reconcile(&outbox) }
        break
      }
      return
    case .second:
      secondsToResync -= 1
      if secondsToResync <= 0, openCount == 0, hasRules { reconcile(&outbox) }
      return
    case .enforced(let found):
      record(found)
      guard openCount == 0 else { return }
    default: return
    }
    if let lastEmitted, lastEmitted != rules { reconcile(&outbox) }
  }

  package func handle(_ request: FirewallRequest, _ outbox: inout EventOutbox) {
    switch request {
    case .bridgesResolver(let address): bridgesResolver = address
    case .hostFrontends(let all):
      hostFrontends = all
      if !privatePorts.isActive { privatePorts.readInterfaces(for: frontends) }
      // Coalesce updates, which may arrive faster than they can be installed.
      guard openCount == 0 else { return }
    case .servers(let all):
      servers = all
      guard openCount == 0 else { return }
    case .localPods(let addresses):
      pods.wanted = addresses
      guard openCount == 0 else { return }
    case .imports(let all):
      imports = all
      guard openCount == 0 else { return }
    case .access(let new):
      access = new
      guard openCount == 0 else { return }
    case .lostBackends(let all):
      lostBackends = all
      guard openCount == 0 else { return }
    case .portForwards(let all):
      portForwards = all
      privatePorts.readInterfaces(for: frontends)
    case .meshPorts(let ports): meshPorts = ports
    }
    if let lastEmitted, lastEmitted != rules { reconcile(&outbox) }
  }

  /// Starts a sync unless the desired rules have been submitted.
  package func flush(_ outbox: inout EventOutbox) {
    if lastEmitted != rules { reconcile(&outbox) }
  }

  /// Like `flush`, but does nothing during a takeover, while the old rules must stay.
  package func syncIfStarted(_ outbox: inout EventOutbox) {
    if !isTakingOver { flush(&outbox) }
  }

  /// Starts a sync of nftables with the desired rules.
  private func reconcile(_ outbox: inout EventOutbox) {
    privatePorts.readInterfaces(for: frontends)
    let rules = rules
    lastEmitted = rules
    openCount += 1
    startedCount += 1
    secondsToResync = Self.checkSeconds
    outbox.perform(.enforce(rules))
    if keepsSource { announceTargets(&outbox) }
  }

  private func announceTargets(_ outbox: inout EventOutbox) {
    var addresses: [IPv4Address] = portForwards.redirections.flatMap(\.targets)
    addresses += portForwards.privateExports.flatMap { $0.targets.keys.map(\.address) }
    addresses += portForwards.publications.map(\.target)
    let targets: [IPv4Prefix] =
      gatewaySubnets + Set(addresses).sorted().map { IPv4Prefix($0, clamping: 32) }
    if targets != announcedTargets { outbox.send(.replicator(.forwardsTo(targets))) }
    announcedTargets = targets
  }

  private func record(_ found: FirewallSyncResult) {
    openCount -= 1
    if openCount == 0 { pods.enforced = lastEmitted?.localPods ?? [] }
    let known = problems
    findings = found
    if found.wasChanged {
      logger.warning("nftables table ip weft was modified externally; restored")
    }
    for problem in problems where !known.contains(problem) {
      logger.warning("firewall", metadata: ["problem": "\(problem)"])
    }
  }

  /// The rules that apply whether or not the host is exposed.
  package var hostRules: HostRules {
    var rules: HostRules = configuredHostRules
    if !rules.guardedUDPPorts.isEmpty { rules.guardedUDPPorts.formUnion(meshPorts) }
    return rules
  }

  /// The private exports and the frontends of cluster-wide services.
  private var frontends: [ServiceFrontend] {
    portForwards.privateExports.isEmpty
      ? hostFrontends : portForwards.privateExports + hostFrontends
  }

  private var rules: FirewallRules {
    var rules = FirewallRules()
    rules.host = hostRules
    guard !exposed.isEmpty || bridgesResolver != nil else { return rules }
    (rules.nameServer, rules.bridgesResolver) = (nameServer, bridgesResolver)
    guard !exposed.isEmpty else { return rules }
    rules.exposures = exposed.map {
      FirewallRules.ExposedAddress(
        $0, masquerades: wanted.masquerades["\($0.address)"] ?? true,
        isGateway: wanted.gateways?.contains($0.address) == true)
    }
    // An upgrade from before version 0.5.0 can make a leased address a gateway.
    let gateways: [IPv4Prefix] = access.closed.filter {
      wanted.gateways?.contains($0.address) == true
    }
    rules.access = access
    rules.access.closed.removeAll(where: gateways.contains)
    rules.access.open += gateways
    (rules.unrouted, rules.prefix) = (isolated, ipv6Prefix)
    (rules.imports, rules.lostBackends) = (imports, lostBackends)
    // Destination NAT would admit routed clients where the host is no gateway.
    rules.hostFrontends = privatePorts.bind(frontends).removing { [rules] frontend in
      let exposure = frontend.key.address.flatMap(rules.exposure(to:))
      return exposure?.isGateway == true && exposure?.masquerades == true ? [] : .routed
    }
    rules.publications = portForwards.publications
    (rules.localPods, rules.servers) = (pods.wanted, servers)
    rules.redirections = portForwards.redirections
    return rules
  }

  // MARK: Requests

  /// Sets masquerading for host addresses, effective at the next sync.
  package func setMasquerade(_ isOn: Bool, of prefixes: [IPv4Prefix], _ outbox: inout EventOutbox) {
    let value: Bool? = isOn ? nil : false
    for name in prefixes.map({ "\($0.address)" }) where wanted.masquerades[name] != value {
      wanted.masquerades[name] = value
      outbox.save([StoreChange(.masquerade, name, value)])
    }
  }

  /// Sets whether host addresses route for other machines, effective at the next sync.
  package func setGateway(_ isOn: Bool, of prefixes: [IPv4Prefix], _ outbox: inout EventOutbox) {
    guard let before: Set<IPv4Address> = wanted.gateways else { return }
    let addresses: [IPv4Address] = prefixes.map(\.address)
    saveGateways(isOn ? before.union(addresses) : before.subtracting(addresses), &outbox)
  }

  /// Takes these addresses as the gateways, unless the store already lists them.
  package func assumeGateways(_ prefixes: [IPv4Prefix], _ outbox: inout EventOutbox) {
    if wanted.gateways == nil { saveGateways(Set(prefixes.map(\.address)), &outbox) }
  }

  private func saveGateways(_ addresses: Set<IPv4Address>, _ outbox: inout EventOutbox) {
    guard addresses != wanted.gateways else { return }
    wanted.gateways = addresses
    outbox.save([StoreChange(.gateways, SavedFirewall.gatewaysName, addresses.sorted())])
  }
}

extension HostRules {
  fileprivate init(_ options: ControlPlaneOptions) {
    self.init()
    underlay = options.config.underlay.interface
    trustedSubnets = options.mesh?.trustedSubnets ?? []
    resolver = options.names.map {
      SocketAddress(OverlayDNS.resolverAddress, port: $0.config.port)
    }
    if let mesh = options.mesh, mesh.password == nil, !mesh.requiresKeys {
      guardedTCPPorts = [mesh.port]
    }
    // VTEPs and trusted subnets are authenticated only by source address, even with a password.
    if !guardedTCPPorts.isEmpty || !options.config.vteps.isEmpty || !trustedSubnets.isEmpty {
      guardedUDPPorts = Set(UnderlaySettings(options).udpPorts(besides: []))
    }
  }
}

// MARK: - Reports

extension FirewallController {
  /// Whether Weft may have rules installed.
  package var hasRules: Bool { lastEmitted != FirewallRules() }

  /// Whether the rules of the previous daemon are still in place.
  package var isTakingOver: Bool { lastEmitted == nil }

  /// Whether a sync is in progress.
  package var isChecking: Bool { openCount > 0 }

  /// The number of the next sync, which will include all changes so far.
  package var nextSync: Int { startedCount + 1 }

  /// Whether a sync has finished, or has turned out to be needless.
  package func hasFinished(sync number: Int) -> Bool {
    openCount == 0 || startedCount - openCount >= number
  }

  /// The host's addresses that route for other machines.
  package var gateways: [IPv4Prefix] {
    exposed.filter { wanted.gateways?.contains($0.address) == true }
  }

  /// The subnets into which other machines may route.
  package var gatewaySubnets: [IPv4Prefix] { gateways.map(\.subnet) }

  package var currentRules: FirewallRules { rules }

  /// Whether the rules for a local pod's address have yet to be installed.
  package func isPending(pod address: IPv4Address) -> Bool {
    (lastEmitted == nil || isChecking) && pods.wanted.contains(address)
      && !pods.enforced.contains(address)
  }

  /// A status message if the rules could not be installed.
  package var failure: String? {
    findings.failure.map {
      "the host cannot forward container traffic: \($0); use a kernel with nftables and NAT, or "
        + "set firewall.enabled = false"
    }
  }

  package var problems: [Problem] {
    Problem.present([.firewallFailed: failure]) + findings.blockers.coded(.firewallBlocked)
      + privatePorts.problems(of: frontends)
  }

  /// Throws an error about the named service if the rules could not be installed.
  package func checkWorks(for name: String) throws(ControlPlaneError) {
    guard let failure else { return }
    throw .noFirewall("\(failure). The service is kept until `weft service rm \(name)`")
  }
}
