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

  /// Gives a container that was just attached names for the addresses that it was given: those that
  /// were asked for, else those that it has, else that of its network namespace.
  ///
  /// With `isReplacing` those that it has count for nothing, and go.
  mutating func giveNames(
    _ typed: [String]?, to report: AttachmentReport, isReplacing: Bool = false
  ) throws(ControlPlaneError) {
    guard names != nil else { return }
    try withNames { (names, outbox) throws(ControlPlaneError) in
      let container = names.container(of: report)
      let before = names.hostnames(of: container)
      var hostnames = isReplacing ? [] : before
      if let typed {
        hostnames = try names.hostnames(typed)
      } else if hostnames.isEmpty {
        let label = ContainerNamespace.label(report.netns)
        // A path, the number of a process or a name with dots is nobody's host name.
        let isName = label.utf8.allSatisfy { !"/. \\".utf8.contains($0) }
        hostnames = isName ? (try? names.hostnames([label])) ?? [] : []
      }
      for hostname in before where isReplacing && !hostnames.contains(hostname) {
        _ = names.remove(hostname, nil, of: container, &outbox)
      }
      let addresses = (report.granted ?? report.addresses).map(\.address)
      for hostname in hostnames {
        _ = try names.add(hostname, addresses, for: container, &outbox)
      }
    }
  }

  /// Gives a container, or a machine that is none, a name for some addresses.
  mutating func addNames(
    _ request: NameRequest
  ) throws(ControlPlaneError) -> [NameReport] {
    let added = try withNames { (names, outbox) throws(ControlPlaneError) in
      let container = names.container(called: request.container)
      let typed = request.hostname ?? request.container.map(ContainerNamespace.label) ?? ""
      let hostname = try names.hostnames([typed])[0]
      let addresses =
        request.addresses.isEmpty ? names.addresses(of: container) : request.addresses
      guard !addresses.isEmpty else {
        throw request.container.map { .notAttached($0) }
          ?? .request(RequestError("the name is for nobody", accepted: "addresses or a container"))
      }
      return try names.add(hostname, addresses, for: container, &outbox)
    }
    return added.map { report($0) }
  }

  /// Takes names from this host that fit all that a request says; returns their number.
  mutating func removeNames(_ request: NameRequest) throws(ControlPlaneError) -> Int {
    try withNames { (names, outbox) throws(ControlPlaneError) in
      let hostname = try request.hostname.map { (text) throws(ControlPlaneError) in
        try names.hostnames([text])[0]
      }
      let container = request.container.map { names.container(called: $0) }
      let addresses = request.addresses.isEmpty ? [nil] : request.addresses.map(Optional.some)
      return addresses.reduce(0) { $0 + names.remove(hostname, $1, of: container, &outbox) }
    }
  }

  /// Chooses how a name is balanced on all hosts.
  mutating func balance(_ request: BalanceRequest) throws(ControlPlaneError) {
    try withNames { (names, outbox) throws(ControlPlaneError) in
      let hostname = try names.hostnames([request.hostname])[0]
      try names.balance(
        hostname, request.balancing.flatMap { Balancing(rawValue: $0.rawValue) },
        request.weights, &outbox)
    }
  }

  /// All names, and if `withRemoved` those that were removed lately; nil if none are kept.
  func namesReport(withRemoved: Bool) -> NamesReport? {
    guard let names else { return nil }
    var report = names.report
    report.entries = names.entries.filter { withRemoved || $0.isLive }.map { self.report($0) }
    return report
  }

  private func report(_ entry: NameEntry) -> NameReport {
    NameReport(
      hostname: entry.hostname, address: entry.address, container: entry.container,
      origin: PeerReference(
        name: entry.origin, nickname: peers?.nickname(of: entry.origin) ?? ""),
      version: entry.version, removedAt: entry.tombstone)
  }
}
