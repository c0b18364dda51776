// SPDX-License-Identifier: Apache-2.0

internal import Claims
internal import Components
internal import Config
internal import DNSComponents
internal import DeclarationComponents
internal import HostComponents
internal import IPAMComponents
internal import Inet
internal import MeshComponents
internal import Policy
internal import PolicyComponents
internal import Replication
internal import ServiceAPI
internal import ServiceComponents

extension IPAMController: AllocatorState {}
extension NetworkController: NetworkRegistry {}
extension LoadBalancerController: ServiceRegistry {}
extension PortForwardController: ForwardRegistry {}
extension DNSController: MachineNameRegistry {}

// Passes the reconciler's questions and requests to the components. The features' handlers have the
// members that they use themselves.
extension Dispatcher: IntentHost {
  var declarations: IntentLedger { intents.ledger }

  var view: ClusterView { cluster.replicator.currentView }
  var hasAllHostRecords: Bool { cluster.replicator.hasAllHostRecords }
  var hostsWithoutFiles: Set<PeerName> { cluster.replicator.hostsWithoutFiles }
  var claimConflicts: [ClaimConflict] { cluster.claimPlan.conflicts }
  var truncatedFilePolicies: [NetworkPolicy] { cluster.policies.truncatedFilePolicies }
  var allocator: (any AllocatorState)? { addresses }
  var allocationBlocker: String { options.allocationBlocker }
  var networkRegistry: (any NetworkRegistry)? { networks }
  var ownAddresses: [IPv4Prefix] { hostAddresses.addresses }
  var gateways: [IPv4Prefix] { firewall?.gateways ?? [] }
  var balancer: any ServiceRegistry { cluster.balancer }
  var forwards: any ForwardRegistry { cluster.portForwards }
  var nameRegistry: (any MachineNameRegistry)? { names }

  func wasDeleted(service name: String) -> Bool { cluster.replicator.wasDeleted(service: name) }
  func isPending(_ request: ImportRequest) -> Bool { cluster.imports.isPending(request) }
  func checkMayCreateRing() throws(ControlPlaneError) { try members?.checkMayCreateRing() }
  func checkFirewall() throws(ControlPlaneError) { _ = try requireFirewall() }
  func check(_ record: ImportRecord) throws(ControlPlaneError) { try cluster.admit([record.claim]) }
  func unpin(_ prefix: IPv4Prefix) { run { hostAddresses.unpin(prefix, routers: routers, &$0) } }

  func check(_ service: BalancedService) throws(ControlPlaneError) {
    try cluster.balancer.checkEntries(of: service)
    try cluster.admit(service.claims)
  }

  func check(_ forward: PortForwardRequest) throws(ControlPlaneError) {
    try cluster.portForwards.check(forward)
    try cluster.admit(forward.claims(on: options.peerName))
  }

  func importRecord(for request: ImportRequest) throws(ControlPlaneError) -> ImportRecord {
    try cluster.imports.record(for: request)
  }

  /// Like `hostName(of:)`, also for this host.
  func title(of host: PeerName) -> String {
    host == options.peerName ? options.config.mesh.nickname : hostName(of: host)
  }

  func announce(yieldingTopics topics: [String]) {
    guard topics != cluster.replicator.yieldingTopics else { return }
    run { cluster.replicator.announce(yieldingTopics: topics, &$0) }
  }

  func addOwnAddresses(_ prefixes: [IPv4Prefix], isPinned: Bool) throws(ControlPlaneError) {
    try run { outbox throws(ControlPlaneError) in
      try hostAddresses.add(prefixes, isPinned: isPinned, &outbox)
    }
  }

  func setRouting(of prefixes: [IPv4Prefix], isGateway: Bool?, masquerades: Bool?) {
    run { outbox in
      if let masquerades { firewall?.setMasquerade(masquerades, of: prefixes, &outbox) }
      if let isGateway { firewall?.setGateway(isGateway, of: prefixes, &outbox) }
      if isGateway != nil || masquerades != nil { firewall?.syncIfStarted(&outbox) }
    }
  }

  func provide(
    _ result: Result<IPv4Prefix, ControlPlaneError>, to user: AddressUser, in subnet: IPv4Prefix
  ) {
    var (prefix, failure): (IPv4Prefix?, ControlPlaneError?) = (nil, nil)
    do { prefix = try result.get() } catch { failure = error }
    switch user {
    case .host: hostAddresses.finishAllocation(in: subnet, error: failure)
    case .labelService(let id):
      send(.replicator(.serviceAllocated(id, result)))
      // Another host may have announced the service meanwhile, or the replica may have stopped.
      if let prefix, view.services[id]?.prefix != prefix {
        release(prefix.address, of: .service(id))
      }
    case .import(let id):
      let isWanted: Bool = run { cluster.imports.finishAllocation(for: id, result, &$0) }
      if let prefix, !isWanted { release(prefix.address, of: .service(id)) }
    }
  }
}
