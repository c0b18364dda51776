// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Inet
internal import Reports

// What requests about names mean.
extension Names {
  /// Gives a container that was just attached names for the addresses that it was given: those that
  /// were asked for, else those that it has, else that of its network namespace.
  ///
  /// With `isReplacing` those that it has count for nothing, and go.
  mutating func give(
    _ typed: [String]?, to report: AttachmentReport, isReplacing: Bool, _ outbox: inout Outbox
  ) throws(ControlPlaneError) {
    let container = self.container(of: report)
    let before = self.hostnames(of: container)
    var hostnames = isReplacing ? [] : before
    if let typed {
      hostnames = try self.hostnames(typed)
    } else if hostnames.isEmpty {
      let label = ContainerNamespace.label(report.netns)
      // A path, the number of a process or a name with dots is nobody's host name.
      let isName = label.utf8.allSatisfy { !"/. \\".utf8.contains($0) }
      hostnames = isName ? (try? self.hostnames([label])) ?? [] : []
    }
    for hostname in before where isReplacing && !hostnames.contains(hostname) {
      _ = self.remove(hostname, nil, of: container, &outbox)
    }
    let addresses = (report.granted ?? report.addresses).map(\.address)
    for hostname in hostnames {
      _ = try self.add(hostname, addresses, for: container, isCommon: false, &outbox)
    }
  }

  /// Gives a container, or a machine that is none, a name for some addresses.
  mutating func add(
    _ request: NameRequest, isCommon: Bool, _ outbox: inout Outbox
  ) throws(ControlPlaneError) -> [NameEntry] {
    let container = self.container(called: request.container)
    let typed = request.hostname ?? request.container.map(ContainerNamespace.label) ?? ""
    let hostname = try self.hostnames([typed])[0]
    let addresses =
      request.addresses.isEmpty ? self.addresses(of: container) : request.addresses
    guard !addresses.isEmpty else {
      throw request.container.map { .notAttached($0) }
        ?? .request(RequestError("the name is for nobody", accepted: "addresses or a container"))
    }
    return try self.add(hostname, addresses, for: container, isCommon: isCommon, &outbox)
  }

  /// Takes names from this host that fit all that a request says; returns their number.
  mutating func remove(
    _ request: NameRequest, _ outbox: inout Outbox
  ) throws(ControlPlaneError) -> Int {
    let hostname = try request.hostname.map { (text) throws(ControlPlaneError) in
      try self.hostnames([text])[0]
    }
    let container = request.container.map { self.container(called: $0) }
    let addresses = request.addresses.isEmpty ? [nil] : request.addresses.map(Optional.some)
    return addresses.reduce(0) { $0 + self.remove(hostname, $1, of: container, &outbox) }
  }

  /// Chooses how a name is balanced on all hosts.
  mutating func balance(
    _ request: BalanceRequest, _ outbox: inout Outbox
  ) throws(ControlPlaneError) {
    let hostname = try self.hostnames([request.hostname])[0]
    try self.balance(
      hostname, request.balancing.flatMap { Balancing(rawValue: $0.rawValue) },
      request.weights, &outbox)
  }

  /// All names, and if `withRemoved` those that were removed lately.
  func report(withRemoved: Bool, origin: (PeerName) -> PeerReference) -> NamesReport {
    var report: NamesReport = self.report
    report.entries = entries.filter { withRemoved || $0.isLive }
      .map { NameReport($0, origin: origin($0.origin)) }
    return report
  }
}

extension NameReport {
  /// What people see of an entry.
  init(_ entry: NameEntry, origin: PeerReference) {
    self.init(
      hostname: entry.hostname, address: entry.address, container: entry.container,
      origin: origin, version: entry.version, removedAt: entry.tombstone)
  }
}
