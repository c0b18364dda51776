// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import DNS
internal import HostControl
package import Inet
internal import Logging
internal import MeshControl
package import Reports

// Names for whoever asks: what is done is on the disk when the answer comes.
extension ControlPlane {
  /// Gives a container names and labels once it is attached; that it has no name is no reason to
  /// take it down.
  func introduce(_ report: AttachmentReport, as request: AttachRequest) async {
    do throws(ControlPlaneError) {
      try await keep { () throws(ControlPlaneError) in
        if let options = request.resolver {
          dispatcher.run { dispatcher.names?.choose(options, for: report.mac, &$0) }
        }
        try dispatcher.giveNames(request.names, to: report)
        dispatcher.introduce(report, as: request)
      }
    } catch .notSaved {
      // It has them; the status says that they are not stored yet.
    } catch {
      dependencies.logger.warning(
        "no name", metadata: ["interface": "\(report.hostInterface)", "problem": "\(error)"])
    }
    await awaitPacketFilter(for: report)
  }

  /// Gives a container, or a machine that is none, a name for some addresses; returns what it has.
  ///
  /// If it `isCommon`, all networks hear the short name, and else only that of each address.
  package func addNames(
    _ request: NameRequest, isCommon: Bool = true
  ) async throws(ControlPlaneError) -> [DNSEntryReport] {
    try await keep { () throws(ControlPlaneError) in
      try dispatcher.addNames(request, isCommon: isCommon)
    }
  }

  /// Notes what Docker says of the container that some paths lead to.
  package func record(_ verdict: ResolverOptions, inNamespaces paths: [String]) {
    guard !isStopping else { return }
    let containers: AttachmentController = dispatcher.containers
    dispatcher.names?.record(
      verdict, behind: containers.ports(inNamespaces: paths).map(containers.interfaceName(of:)))
  }

  /// Notes the servers in Docker's settings, and whether containers on its bridges ask us.
  package func recordDocker(servers: [IPv4Address], isAskedOnHost: Bool) {
    notify { $0.names?.recordDocker(servers: servers, isAskedOnHost: isAskedOnHost, &$1) }
  }

  /// Takes names from this host that fit all that a request says; returns their number.
  package func removeNames(_ request: NameRequest) async throws(ControlPlaneError) -> Int {
    try await commit { outbox throws(ControlPlaneError) in
      try dispatcher.requireNames().remove(request, &outbox)
    }
  }

  /// Chooses how a name is balanced on all hosts.
  package func balance(_ request: BalanceRequest) async throws(ControlPlaneError) {
    try await commit { outbox throws(ControlPlaneError) in
      try dispatcher.requireNames().balance(request, &outbox)
    }
  }

  /// The addresses of a name, or the name of an address; empty if there is none.
  package func lookUp(_ text: String) throws(ControlPlaneError) -> [String] {
    try dispatcher.requireNames().lookUp(text)
  }

  /// How names are served, without the names themselves; nil if none are kept.
  package func namesOverview() -> DNSStatusReport? { dispatcher.names?.report }

  /// All names, and if `withRemoved` those that were removed lately; nil if none are kept.
  package func namesReport(withRemoved: Bool) -> DNSStatusReport? {
    dispatcher.names?.report(withRemoved: withRemoved, origin: dispatcher.reference(to:))
  }
}

extension Dispatcher {
  func requireNames() throws(ControlPlaneError) -> DNSController {
    guard let names else { throw .noNames }
    return names
  }

  /// Throws for the first name that no container can have, and if names are not kept at all.
  func checkNames(_ hostnames: [String]) throws(ControlPlaneError) {
    guard !hostnames.isEmpty else { return }
    _ = try requireNames().hostnames(hostnames)
  }

  /// Gives a container that was just attached its names (`DNSController.give`), if names are kept.
  func giveNames(
    _ typed: [String]?, to report: AttachmentReport, isReplacing: Bool = false
  ) throws(ControlPlaneError) {
    guard let names else { return }
    try run { outbox throws(ControlPlaneError) in
      try names.give(typed, to: report, isReplacing: isReplacing, &outbox)
    }
  }

  /// Gives a container, or a machine that is none, a name for some addresses; if it `isCommon`, all
  /// networks hear the short name.
  func addNames(
    _ request: NameRequest, isCommon: Bool = true
  ) throws(ControlPlaneError) -> [DNSEntryReport] {
    let added = try run { outbox throws(ControlPlaneError) in
      try requireNames().add(request, isCommon: isCommon, &outbox)
    }
    return added.map { DNSEntryReport($0, origin: reference(to: $0.origin)) }
  }
}
