// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Inet
internal import Reports

// Requests about names.
extension Dispatcher {
  /// Runs something with names, and what follows from it.
  private mutating func withNames<Value>(
    _ body: (inout Names, inout Outbox) throws(ControlPlaneError) -> Value
  ) throws(ControlPlaneError) -> Value {
    guard var names = names.take() else { throw .noNames }
    var outbox = Outbox()
    do throws(ControlPlaneError) {
      let value = try body(&names, &outbox)
      self.names = names
      pass(&outbox)
      return value
    } catch {
      self.names = names
      pass(&outbox)
      throw error
    }
  }

  /// Throws for the first name that no container can have, and if names are not kept at all.
  func checkNames(_ hostnames: [String]) throws(ControlPlaneError) {
    guard !hostnames.isEmpty else { return }
    guard let names else { throw .noNames }
    _ = try names.hostnames(hostnames)
  }

  /// Gives a container that was just attached its names (`Names.give`), if names are kept.
  mutating func giveNames(
    _ typed: [String]?, to report: AttachmentReport, isReplacing: Bool = false
  ) throws(ControlPlaneError) {
    guard names != nil else { return }
    try withNames { (names, outbox) throws(ControlPlaneError) in
      try names.give(typed, to: report, isReplacing: isReplacing, &outbox)
    }
  }

  /// Notes what a runtime has chosen for a container's interface, if names are kept.
  mutating func choose(_ options: ResolverOptions, for mac: MACAddress) {
    try? withNames { (names, outbox) throws(ControlPlaneError) in
      names.choose(options, for: mac, &outbox)
    }
  }

  /// Notes what Docker says of the container that some paths lead to.
  mutating func note(_ verdict: ResolverOptions, inNamespaces paths: [String]) {
    let interfaces: [String] = containers.ports(inNamespaces: paths).map {
      containers.interfaceName(of: $0)
    }
    names?.note(verdict, behind: interfaces)
  }

  /// Notes the servers in Docker's settings, and whether containers on its bridges ask us.
  mutating func noteDocker(servers: [IPv4Address], isAskedOnHost: Bool) {
    try? withNames { (names, outbox) throws(ControlPlaneError) in
      names.noteDocker(servers: servers, isAskedOnHost: isAskedOnHost, &outbox)
    }
  }

  /// Gives a container, or a machine that is none, a name for some addresses; if it `isCommon`, all
  /// networks hear the short name.
  mutating func addNames(
    _ request: NameRequest, isCommon: Bool = true
  ) throws(ControlPlaneError) -> [NameReport] {
    let added = try withNames { (names, outbox) throws(ControlPlaneError) in
      try names.add(request, isCommon: isCommon, &outbox)
    }
    return added.map { NameReport($0, origin: reference(to: $0.origin)) }
  }

  /// Takes names from this host that fit all that a request says; returns their number.
  mutating func removeNames(_ request: NameRequest) throws(ControlPlaneError) -> Int {
    try withNames { (names, outbox) throws(ControlPlaneError) in
      try names.remove(request, &outbox)
    }
  }

  /// Chooses how a name is balanced on all hosts.
  mutating func balance(_ request: BalanceRequest) throws(ControlPlaneError) {
    try withNames { (names, outbox) throws(ControlPlaneError) in
      try names.balance(request, &outbox)
    }
  }

  /// All names, and if `withRemoved` those that were removed lately; nil if none are kept.
  func namesReport(withRemoved: Bool) -> NamesReport? {
    names?.report(withRemoved: withRemoved) { reference(to: $0) }
  }
}
