// SPDX-License-Identifier: Apache-2.0

package import Inet
internal import Logging
package import Reports

// Names for whoever asks: what is done is on the disk when the answer comes.
extension ControlPlane {
  /// Gives a container names and labels once it is attached; that it has no name is no reason to
  /// take it down.
  func introduce(_ report: AttachmentReport, as request: AttachRequest) async {
    do throws(ControlPlaneError) {
      try await keep { () throws(ControlPlaneError) in
        if let options = request.resolver { dispatcher.choose(options, for: report.mac) }
        try dispatcher.giveNames(request.names, to: report)
        dispatcher.introduce(report, as: request)
      }
    } catch .notSaved {
      // It has them; the status says that they are not stored yet.
    } catch {
      surroundings.logger.warning(
        "no name", metadata: ["interface": "\(report.hostInterface)", "problem": "\(error)"])
    }
    await awaitPacketFilter(for: report)
  }

  /// Gives a container, or a machine that is none, a name for some addresses; returns what it has.
  ///
  /// If it `isCommon`, all networks hear the short name, and else only that of each address.
  package func addNames(
    _ request: NameRequest, isCommon: Bool = true
  ) async throws(ControlPlaneError) -> [NameReport] {
    try await keep { () throws(ControlPlaneError) in
      try dispatcher.addNames(request, isCommon: isCommon)
    }
  }

  /// Notes what Docker says of the container that some paths lead to.
  package func note(_ verdict: ResolverOptions, inNamespaces paths: [String]) {
    if !isStopping { dispatcher.note(verdict, inNamespaces: paths) }
  }

  /// Notes the servers in Docker's settings, and whether containers on its bridges ask us.
  package func noteDocker(servers: [IPv4Address], isAskedOnHost: Bool) {
    guard !isStopping else { return }
    dispatcher.noteDocker(servers: servers, isAskedOnHost: isAskedOnHost)
    settle()
  }

  /// Takes names from this host that fit all that a request says; returns their number.
  package func removeNames(_ request: NameRequest) async throws(ControlPlaneError) -> Int {
    try await keep { () throws(ControlPlaneError) in try dispatcher.removeNames(request) }
  }

  /// Chooses how a name is balanced on all hosts.
  package func balance(_ request: BalanceRequest) async throws(ControlPlaneError) {
    try await keep { () throws(ControlPlaneError) in try dispatcher.balance(request) }
  }

  /// The addresses of a name, or the name of an address; empty if there is none.
  package func lookUp(_ text: String) throws(ControlPlaneError) -> [String] {
    guard let names = dispatcher.names else { throw .noNames }
    return names.lookUp(text)
  }

  /// How names are served, without the names themselves; nil if none are kept.
  package func namesOverview() -> NamesReport? { dispatcher.names?.report }

  /// All names, and if `withRemoved` those that were removed lately; nil if none are kept.
  package func namesReport(withRemoved: Bool) -> NamesReport? {
    dispatcher.namesReport(withRemoved: withRemoved)
  }
}
