// SPDX-License-Identifier: Apache-2.0

internal import Components
package import Config
internal import HostComponents
internal import HostNetwork
internal import Inet
internal import Replication
internal import ServiceAPI

extension ControlPlane {
  /// Submits a command's intent, waits for the outcome, and withdraws the intent if that wait ends
  /// early. The reconciler has the timeouts. See `Intent.Source.command` for `exists`.
  @discardableResult
  func perform(
    _ content: Intent.Content, exists: Bool = false
  ) async throws(ControlPlaneError) -> [IPv4Prefix] {
    let intent: Intent = try change { dispatcher, _ in
      dispatcher.intents.submit(content, exists: exists)
    }
    // Only a stop or a client that disconnects ends the wait.
    try? await wait(for: "a request", timeout: nil) { _ in intent.outcome != nil }
    if let outcome = intent.outcome { return try outcome.get() }
    try change { dispatcher, _ in dispatcher.intents.withdraw(intent) }
    throw .addressAwaited("the client disconnected")
  }

  /// Returns a sentence for each declaration that is not in effect. If there is none, all are also
  /// in nftables and on disk. `hasFailed` tells an error from a wait.
  package func unappliedDeclarations() async -> (sentences: [String], hasFailed: Bool) {
    let unapplied = dispatcher.declarations.unapplied
    guard unapplied.sentences.isEmpty, dispatcher.declarations.hasRecentChanges else {
      return unapplied
    }
    guard dispatcher.firewall?.isTakingOver != true else {
      return (["nftables still has the rules of the previous daemon"], false)
    }
    dispatcher.declarations.hasRecentChanges = false
    do throws(ControlPlaneError) {
      try await waitForFirewall(isUrgent: true)
      try await waitUntilSaved()
      for one in dispatcher.declarations.wanted
      where ["export", "import"].contains(one.subject.kind) {
        try dispatcher.firewall?.checkWorks(for: one.subject.name)
      }
    } catch {
      dispatcher.declarations.hasRecentChanges = true
      return ([error.description], !error.isWait)
    }
    return dispatcher.declarations.unapplied
  }

  /// The name that `hosts` is matched against. That of a limited host is in its certificate.
  package var nickname: String { dispatcher.options.config.mesh.nickname }

  /// Returns what commands have made, and a host that starts from its files alone would lack.
  package func drift() -> [DeclarationSubject] { dispatcher.declarations.drift }

  /// Runs `Effect.lookUpTarget`.
  func lookUpTarget(_ name: String) async {
    let addresses = await onThread { [host = dependencies.host] in host.addresses(ofName: name) }
    let unknown = RequestValidationError(
      "\(name) does not resolve to the address of another machine", field: "target",
      accepted: PortForwardDestination.accepted)
    let found: IPv4Address? = addresses.compactMap(\.ipv4).first(where: \.isUnicast)
    changeUnlessStopping { dispatcher, _ in
      dispatcher.intents.finishLookup(
        of: name, found.map { .success($0) } ?? .failure(.request(unknown)))
    }
  }
}

extension Dispatcher {
  var declarations: IntentLedger { intents.ledger }
  var view: ClusterView { cluster.replicator.currentView }

  /// Like `hostName(of:)`, also for this host.
  func title(of host: PeerName) -> String {
    host == options.peerName ? options.config.mesh.nickname : hostName(of: host)
  }
}
