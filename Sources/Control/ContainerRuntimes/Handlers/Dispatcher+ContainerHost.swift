// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Config
internal import ContainerComponents
internal import DNS
internal import DNSAPI
internal import DNSComponents
internal import Forwarding
internal import HostAPI
internal import HostComponents
internal import HostNetwork
internal import IPAM
internal import IPAMAPI
internal import IPAMComponents
internal import Inet
internal import Logging
internal import Mesh
internal import MeshComponents
internal import Policy
internal import PolicyComponents
internal import Replication
internal import Store

extension Dispatcher {
  /// Calls into the reconciler, and then delivers the messages of all its requests in one round.
  func reconcile<Value, Failure: Error>(
    _ body: (ContainerReconciler) throws(Failure) -> Value
  ) throws(Failure) -> Value {
    containerHost.isInTurn = true
    defer {
      containerHost.isInTurn = false
      containerHost.flush()
    }
    return try body(reconciler)
  }

  /// Call at the end of each round.
  func advanceReconciler() {
    if reconciler.hasWork, !containerHost.isInTurn { reconcile { $0.advance() } }
  }

  /// Passes the reconciler's questions and requests to the components.
  final class ReconcilerHost {
    private weak var dispatcher: Dispatcher?
    private let dependencies: Dependencies
    private var outbox = EventOutbox()
    fileprivate var isInTurn: Bool = false

    init(_ dependencies: Dependencies) { self.dependencies = dependencies }

    func connect(to dispatcher: Dispatcher) { self.dispatcher = dispatcher }

    fileprivate func flush() { dispatcher?.run { $0 = exchange(&outbox, with: EventOutbox()) } }
  }
}

extension Dispatcher.ReconcilerHost: ContainerHost {
  var now: MeshInstant { dependencies.clock() }
  var logger: Logger { dependencies.logger }

  func save(_ change: StoreChange) { outbox.save([change]) }

  // MARK: Addresses

  private var ipam: IPAMController? { dispatcher?.addresses }
  var hasRing: Bool { ipam?.hasRing == true }
  var defaultSubnet: IPv4Prefix? { dispatcher?.options.allocation?.settings.defaultSubnet }
  var history: AddressHistory { ipam?.addressHistory ?? AddressHistory() }
  var owners: [Owner] { ipam?.holders.map(\.owner) ?? [] }

  func owner(of address: IPv4Address) -> Owner? { ipam?.holder(of: address) }
  func addresses(of owner: Owner) -> [IPv4Prefix] { ipam?.addresses(of: owner) ?? [] }
  func isFree(_ address: IPv4Address) -> Bool { ipam?.isFree(address) == true }
  func hasSpareAddress(in range: IPv4Prefix) -> Bool { ipam?.hasSpareAddress(in: range) == true }
  func expect(_ request: ContainerStartRequest) { ipam?.expect(request) }
  func takeDisplaced() -> [String] { ipam?.takeDisplaced(at: now, &outbox) ?? [] }
  func place(_ order: AddressOrder) { dispatcher?.place(order, &outbox) }

  func release(_ address: IPv4Address?, of owner: Owner) {
    ipam?.release(address, of: owner, at: now, &outbox)
  }

  func assign(_ addresses: [ContainerAddress], to id: String, areAll: Bool) {
    ipam?.assign(addresses, to: id, areAll: areAll, at: now, &outbox)
  }

  // MARK: Interfaces

  var macPrefix: UInt32? { dispatcher?.options.macPrefix }

  private func ports(in paths: [String]) -> [PortIndex] {
    dispatcher?.containers.ports(inNamespaces: paths) ?? []
  }

  private func overlayPorts(in paths: [String]) -> [PortIndex] {
    ports(in: paths).filter { dispatcher?.containers.all[$0]?.vlan == nil }
  }

  func attachments(in paths: [String]) -> [AttachmentReport] {
    overlayPorts(in: paths).compactMap { dispatcher?.attachmentReport(of: $0) }
  }

  func hasInterface(in path: String) -> Bool { !ports(in: [path]).isEmpty }

  func isAttached(_ address: IPv4Address) -> Bool {
    dispatcher?.containers.all.holder(of: address) != nil
  }

  func join(
    _ endpoint: DockerEndpoint, _ request: AttachRequest, mtu: Int?
  ) throws(ControlPlaneError) {
    flush()
    let valid: AttachRequest.Validated
    do { valid = try request.validated() } catch { throw .request(error) }
    try dispatcher?.join(endpoint, valid, mtu: mtu)
    guard let mac = valid.mac, let options = request.resolver else { return }
    names?.choose(options, for: mac, &outbox)
  }

  func detach(_ request: DetachRequest) throws(ControlPlaneError) -> [AttachmentReport] {
    flush()
    let taken: [AttachmentReport] = try dispatcher?.detach(request) ?? []
    for one in taken { logger.info("detached", metadata: ["interface": "\(one.hostInterface)"]) }
    return taken
  }

  func areListening(_ awaited: [AwaitedPort]) throws(HostNetworkError) -> [Bool] {
    let queries: [ListenerQuery?] = awaited.map { port in
      ports(in: port.paths).compactMap { dispatcher?.containers.all[$0] }
        .compactMap { NetworkStack.behind($0.interface) }.first?
        .listenerQuery(port: port.number, transport: port.transport)
    }
    var answers: ArraySlice<Bool> = try ListenerQuery.run(queries.compactMap(\.self))[...]
    return queries.map { $0 != nil && answers.popFirst() == true }
  }

  // MARK: Names

  private var names: DNSController? { dispatcher?.names }
  var domain: String? { dispatcher?.options.names.map { "\($0.zone.domain)" } }

  func memberName(of container: String) -> String? {
    dispatcher?.options.mesh.map { MemberNames.name(of: container, on: $0.nickname) }
  }

  func hostnames(at address: IPv4Address) -> [String] { names?.hostnames(at: address) ?? [] }

  func lookUp(_ name: String) -> [IPv4Address] {
    names?.lookUp(name).compactMap { IPv4Address($0) } ?? []
  }

  func addName(_ request: DNSRecordRequest) throws(ControlPlaneError) {
    _ = try names?.add(request, isCommon: false, &outbox)
  }

  func addName(_ name: String, to attachment: AttachmentReport) throws(ControlPlaneError) {
    try names?.give([name], to: attachment, isReplacing: false, &outbox)
  }

  func removeNames(_ request: DNSRecordRequest) throws(ControlPlaneError) {
    _ = try names?.remove(request, &outbox)
  }

  func prefer(_ address: IPv4Prefix, of hostname: String) { names?.prefer(address, of: hostname) }

  func setNetworking(_ networking: DockerNetworking?, of id: String, in paths: [String]) {
    guard let dispatcher else { return }
    let ports: [PortIndex] = ports(in: paths)
    names?.record(networking, of: id, behind: ports.map(dispatcher.containers.interfaceName(of:)))
    guard networking?.servers.first?.ipv4 == OverlayDNS.resolverAddress else { return }
    for port in ports { dispatcher.secondaryInterfaces.addResolverClient(at: port) }
  }

  func setDockerResolvers(_ servers: [UnderlayAddress], isAskedOnHost: Bool) {
    dispatcher?.secondaryInterfaces.setDockerServers(servers)
    names?.recordDocker(servers: servers, isAskedOnHost: isAskedOnHost, &outbox)
  }

  // MARK: Labels

  func declare(_ declaration: ContainerDeclaration?, in paths: [String]) {
    outbox.send(.replicator(.declared(overlayPorts(in: paths), declaration)))
  }

  func setLabels(_ labels: [String: String], in paths: [String]) {
    for port in ports(in: paths) {
      outbox.emit(.identitySet(port, ContainerIdentity(labels: labels)))
    }
  }

  func setBindings(_ bindings: [RuntimePortBinding], in paths: [String]) {
    for port in ports(in: paths) { dispatcher?.secondaryInterfaces.setBindings(bindings, at: port) }
  }

  func nameBridges(_ names: [String: String]) { dispatcher?.secondaryInterfaces.nameBridges(names) }

  func policy(admitting paths: [String], onlyBy imageKeys: Set<String>) -> String? {
    guard let view: ClusterView = dispatcher?.cluster.replicator.currentView,
      !view.policies.isEmpty || !view.files.hosts.isEmpty
    else { return nil }
    return ports(in: paths).compactMap { view.ports[$0] }
      .compactMap { view.policy(admitting: $0, onlyBy: imageKeys) }.min()
  }
}
