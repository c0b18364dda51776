// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import DNSAPI
internal import DNSComponents
internal import HostAPI
internal import IPAMAPI
internal import IPAMComponents
internal import Inet
internal import Replication
internal import ServiceAPI
internal import ServiceComponents
internal import Store

/// Compares intents with what exists, and changes the difference.
///
/// A pass never waits. A step that lacks something throws, and is tried again in a later pass. So
/// the result depends neither on the order of the files nor on where an earlier daemon was stopped.
/// Most changes are collected and made together, since each costs in proportion to all that exists.
final class Pass {
  let ledger: IntentLedger
  let host: Dispatcher
  private(set) var errors: [ObjectIdentifier: ControlPlaneError] = [:]

  var saves: [StoreChange] = []
  var names: [(request: DNSRecordRequest, intent: Intent)] = []
  var endedNames: [DNSRecordRequest] = []
  var forwards: [String: PortForwardRequest?] = [:]
  var services: [ServiceWrite] = []
  /// Whether the imports of one port, or the addresses to which their names lead, have changed.
  var areImportsUnnamed: Bool = false

  /// The intents that still wait for an order.
  var ordering: Set<ObjectIdentifier> = []
  var proposalCount: Int = 0
  /// Whether an intent waits for an address of this host.
  var awaitsHostAddress: Bool = false
  /// `IntentLedger.changedNames` before the pass.
  var changedNames: Set<String> = []
  /// The names and imports that apply only while the hosts that declare them otherwise are away.
  var standIns: Set<DeclarationSubject> = []
  var strayServices: [String: Int] = [:]
  /// The networks that this host has claimed as its files declare them.
  var claimedNetworks: [String: IPv4Prefix] = [:]

  /// This host's imports for networks, by name.
  lazy var ownImports: [String: ImportRecord] = Dictionary(
    host.view.imports.records.filter { $0.host == host.options.peerName }.map {
      ($0.request.name, $0)
    }
  ) { first, _ in first }
  lazy var exposures: [Intent] = ledger.declared.filter { $0.declaration?.subject.kind == "expose" }
  /// The subnets of each network, of which a split one has several.
  lazy var networkSubnets: [String: [IPv4Prefix]] = Dictionary(
    grouping: host.networks?.reports ?? [], by: \.name
  ).mapValues { $0.map(\.subnet) }
  /// The addresses of the recorded services to which the files give a fixed address.
  lazy var fixedServiceAddresses: Set<IPv4Address> = listFixedServiceAddresses()

  init(_ ledger: IntentLedger) { (self.ledger, host) = (ledger, ledger.host) }

  /// Returns what the request waits for, or why it has failed.
  func reconcile(request intent: Intent) -> ControlPlaneError? {
    apply(intent)
    let namingError: ControlPlaneError? = commit()
    if !ordering.contains(ObjectIdentifier(intent)) { endOrders(of: intent) }
    return errors[ObjectIdentifier(intent)] ?? namingError
  }

  func apply(_ intent: Intent) {
    do { try step(intent) } catch {
      fail(intent, with: error)
      if case .declarable(.expose) = intent.content, error.isWait { awaitsHostAddress = true }
    }
  }

  private func step(_ intent: Intent) throws(ControlPlaneError) {
    if let one: Declaration = intent.declaration { try checkUnopposed(one, of: intent) }
    switch intent.content {
    case .declarable(.network(let request)): try claim(request, for: intent)
    case .declarable(.service(let service)): try provide(service, for: intent)
    case .declarable(.forward(let request)): try setForward(request, for: intent)
    case .declarable(.import(let request)): try setImport(request, for: intent)
    case .declarable(.expose(let exposed)): try expose(exposed, for: intent)
    case .declarable(.name(let name, let address)):
      try add(DNSRecordRequest(hostname: name, addresses: [address]), for: intent)
    case .declarable(.policy): break
    case .name(let request): try add(request, for: intent)
    case .hostAddresses(let request):
      intent.addresses = try expose(
        request.addresses, as: request.hostname.map { [$0] } ?? [],
        isGateway: request.isGateway ? true : nil, masquerades: request.masquerade, for: intent)
    case .address(let user, let subnet):
      intent.addresses = try allocate(in: subnet, to: user, for: intent)
    }
  }

  /// An allocated address that turns out to be in use is replaced, up to a limit.
  func fail(_ intent: Intent, with error: ControlPlaneError) {
    errors[ObjectIdentifier(intent)] = error
    guard intent.orders.contains(where: { host.setAside($0, after: error) }),
      intent.conflictCount < AddressOrder.conflictCountMax
    else { return }
    intent.conflictCount += 1
    errors[ObjectIdentifier(intent)] = .pending("an address")
    ledger.schedule(intent)
  }

  /// Returns the error that has kept the imports of one port from getting their names.
  func commit() -> ControlPlaneError? {
    saveProgress()
    commitNames()
    commitServices()
    commitForwards()
    guard areImportsUnnamed else { return nil }
    let requests: [DNSRecordRequest] = host.cluster.portForwards.importNames.map { .ofHost($0) }
    return set(requests, exist: true).compactMap(\.self).first
  }

  // MARK: Names

  private func add(_ request: DNSRecordRequest, for intent: Intent) throws(ControlPlaneError) {
    _ = try host.requireNames()
    record(intent)
    if !intent.isConfirmed { names.append((request, intent)) }
    intent.isConfirmed = true
  }

  func commitNames() {
    set(exchange(&endedNames, with: []), exist: false)
    for ((_, intent), error) in zip(names, set(names.map(\.request), exist: true)) {
      guard let error else { continue }
      intent.isConfirmed = false
      fail(intent, with: error)
    }
    names = []
  }

  @discardableResult
  func set(_ requests: [DNSRecordRequest], exist: Bool) -> [ControlPlaneError?] {
    guard !requests.isEmpty, let registry = host.names else { return [] }
    return host.run { registry.set(requests, exist: exist, &$0) }
  }
}

extension DNSRecordRequest {
  /// An empty list stands for all addresses of the host.
  static func ofHost(_ name: String, at prefixes: [IPv4Prefix] = []) -> Self {
    Self(hostname: name, container: AddressOwnerReport.host, addresses: prefixes.map(\.address))
  }
}
