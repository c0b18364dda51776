// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Components
internal import Config
internal import IPAMAPI
package import Inet
package import Mesh
package import ServiceAPI

/// Brings intents into effect.
///
/// Its decisions are requests to other components, so it acts only between the dispatcher's rounds.
/// The files share one pass. Every other intent has its own, and so sees what earlier ones did.
package final class IntentReconciler: Component {
  private unowned let host: any IntentHost
  private let state: IntentLedger
  /// The intents of commands and components that have no outcome yet.
  private var requests: [Intent] = []

  package init(_ host: any IntentHost, saved: [AppliedDeclaration]) {
    self.host = host
    state = IntentLedger(host, saved: saved)
  }

  package var ledger: IntentLedger { state }

  package var deadline: MeshInstant? {
    [state.fileDeadline, state.requestDeadline].compactMap(\.self).min()
  }

  package var problems: [Problem] { state.problems }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    guard case .gossipDelivered = event, requests.contains(where: { $0.agreementStart != nil })
    else { return }
    state.requestDeadline = now
  }

  /// Makes the passes that a timer asks for. Call once the event has been delivered.
  package func advance(after event: Event) {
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
  package func finishLookup(of name: String, _ result: Result<IPv4Address, ControlPlaneError>) {
    state.finishLookup(of: name, result)
  }

  // MARK: Files

  /// Takes the declarations from the options, at the start and after a reload.
  package func adoptDeclarations() {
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
  package func submit(_ content: Intent.Content, exists: Bool = false) -> Intent {
    let intent = Intent(content, from: .command(exists: exists))
    requests.append(intent)
    reconcile(request: intent)
    return intent
  }

  /// Takes `Message.addressWanted`.
  package func requestAddress(for user: AddressUser, in subnet: IPv4Prefix, at now: MeshInstant) {
    requests.append(Intent(.address(for: user, in: subnet), from: .component))
    state.requestDeadline = now
  }

  /// Ends a request, and gives back the addresses and the subnet for which it has found no use.
  package func withdraw(_ intent: Intent) {
    requests.removeAll { $0 === intent }
    Pass(state).endOrders(of: intent)
    guard case .declarable(.network(let request)) = intent.content else { return }
    host.run { host.networkRegistry?.abandon(request.name, &$0) }
  }

  /// Removes an export or an import of one port.
  package func remove(_ forward: PortForwardRequest) {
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
    host.provide(outcome.map { $0[0] }, to: user, in: subnet)
  }
}
