// SPDX-License-Identifier: Apache-2.0

internal import Components
package import Config
internal import HostComponents
internal import Inet

extension ControlPlane {
  /// Returns a sentence for each declaration that is not in effect. If there is none, all are also
  /// in nftables and on disk. `hasFailed` tells an error from a wait.
  package func unappliedDeclarations() async -> (sentences: [String], hasFailed: Bool) {
    let unapplied: [String] = dispatcher.unappliedDeclarations
    guard unapplied.isEmpty, dispatcher.declarations.hasRecentChanges else {
      return (unapplied, dispatcher.hasFailedDeclarations)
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
    return (dispatcher.unappliedDeclarations, dispatcher.hasFailedDeclarations)
  }

  /// The name that `hosts` is matched against. That of a limited host is in its certificate.
  package var nickname: String { dispatcher.options.config.mesh.nickname }

  /// Returns what commands have made, and a host that starts from its files alone would lack.
  package func drift() -> [DeclarationSubject] { dispatcher.drift }

  /// Runs `Effect.lookUpTarget`.
  func lookUpTarget(_ host: String) async {
    let result: Result<IPv4Address, ControlPlaneError>
    do { result = .success(try await address(ofMachine: host)) } catch { result = .failure(error) }
    changeUnlessStopping { dispatcher, _ in dispatcher.finishLookup(of: host, result) }
  }
}
