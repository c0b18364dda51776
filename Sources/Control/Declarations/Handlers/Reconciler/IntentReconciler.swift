// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import HostComponents
internal import IPAMAPI
internal import IPAMComponents
internal import Inet
internal import Mesh
internal import Replication
internal import ServiceAPI
internal import ServiceComponents

/// Brings intents into effect (docs/internals/decisions/064-declarations.md).
///
/// Its decisions are requests to other components, so it acts only between the dispatcher's rounds.
/// The files share one pass. Every other intent has its own, and so sees what earlier ones did.
final class IntentReconciler: Component {
  private unowned let host: Dispatcher
  private let state: IntentLedger
  /// The intents of commands and components that have no outcome yet.
  private var requests: [Intent] = []

  init(_ host: Dispatcher, saved: [AppliedDeclaration]) {
    self.host = host
    state = IntentLedger(host, saved: saved)
  }

  var ledger: IntentLedger { state }

  var deadline: MeshInstant? {
    [state.fileDeadline, state.requestDeadline].compactMap(\.self).min()
  }

  var problems: [Problem] { state.problems }

  func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    guard case .gossipDelivered = event, requests.contains(where: { $0.agreementStart != nil })
    else { return }
    state.requestDeadline = now
  }

  /// Makes the passes that a timer asks for. Call once the event has been delivered.
  func advance(after event: Event) {
    switch event {
    case .second: if state.tick() { reconcileFiles() }
    case .due:
      if let due = state.fileDeadline, due <= host.dependencies.clock() { reconcileFiles() }
    default: return
    }
    state.requestDeadline = nil
    for intent in requests where intent.orders.allSatisfy({ $0.result != nil }) {
      reconcile(request: intent)
    }
  }

  /// Takes the result of `Effect.lookUpTarget`.
  func finishLookup(of name: String, _ result: Result<IPv4Address, ControlPlaneError>) {
    state.finishLookup(of: name, result)
  }

  // MARK: Files

  /// Takes the declarations from the options, at the start and after a reload.
  func adoptDeclarations() {
    let earlier: [Intent] = state.declared
    let pass = Pass(state)
    for intent in earlier { pass.endOrders(of: intent) }
    state.adopt(host.options.config.declarations(on: host.options.hostName))
    pass.announceDeclaredNetworks()
    reconcileFiles()
  }

  private func reconcileFiles() {
    state.fileDeadline = nil
    if !state.isEnded, state.hasDeclarations { Pass(state).reconcileFiles() }
  }

  // MARK: Commands and labels

  /// Makes the first pass for a command, which may give the intent its outcome.
  func submit(_ content: Intent.Content, exists: Bool = false) -> Intent {
    let intent = Intent(content, from: .command(exists: exists))
    requests.append(intent)
    reconcile(request: intent)
    return intent
  }

  /// Takes `Message.addressWanted`.
  func requestAddress(for user: AddressUser, in subnet: IPv4Prefix, at now: MeshInstant) {
    requests.append(Intent(.address(for: user, in: subnet), from: .component))
    state.requestDeadline = now
  }

  /// Ends a request, and gives back the addresses and the subnet for which it has found no use.
  func withdraw(_ intent: Intent) {
    requests.removeAll { $0 === intent }
    Pass(state).endOrders(of: intent)
    guard case .declarable(.network(let request)) = intent.content else { return }
    host.run { host.networks?.abandon(request.name, &$0) }
  }

  /// Removes an export or an import of one port.
  func remove(_ forward: PortForwardRequest) {
    let pass = Pass(state)
    pass.forwards.updateValue(nil, forKey: forward.name)
    pass.commitForwards()
  }

  private func reconcile(request intent: Intent) {
    let error: ControlPlaneError? = Pass(state).reconcile(request: intent)
    if case .pending = error { return }
    let outcome: Result<[IPv4Prefix], ControlPlaneError> =
      error.map { .failure($0) } ?? .success(intent.addresses)
    intent.outcome = outcome
    withdraw(intent)
    guard case .address(let user, let subnet) = intent.content else { return }
    let result: Result<IPv4Prefix, ControlPlaneError> = outcome.map { $0[0] }
    switch user {
    case .host: host.hostAddresses.finishAllocation(in: subnet, error: error)
    case .labelService(let id):
      host.send(.replicator(.serviceAllocated(id, result)))
      // Another host may have announced the service meanwhile, or the replica may have stopped.
      if case .success(let prefix) = result, host.view.services[id]?.prefix != prefix {
        host.release(prefix.address, of: .service(id))
      }
    case .import(let id):
      let isWanted: Bool = host.run { host.cluster.imports.finishAllocation(for: id, result, &$0) }
      if case .success(let prefix) = result, !isWanted {
        host.release(prefix.address, of: .service(id))
      }
    }
  }
}
