// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import IPAMAPI
internal import IPAMComponents
internal import Inet
internal import Mesh

extension Pass {
  /// How many networks may seek a subnet at once.
  private static let proposalCountMax: Int = 64
  /// How long a command waits for the hosts to accept the subnet that it gives.
  private static let agreementTimeout: Duration = .seconds(10)

  /// Keeps the claims of the declared networks, and releases those of changed or deleted ones.
  func announceDeclaredNetworks() {
    let requests: [NetworkRequest] = ledger.wanted.compactMap {
      if case .network(let request) = $0.content { request } else { nil }
    }
    let ended: [String] = ledger.applied.filter {
      $0.kind == "network" && ledger.bySubject[$0]?.content != $1.content
    }.map(\.key.name)
    guard !requests.isEmpty || !ended.isEmpty else { return }
    let now: MeshInstant = host.dependencies.clock()
    host.run { host.networks?.setDeclared(requests, ended: Set(ended), at: now, &$0) }
  }

  func claim(_ request: NetworkRequest, for intent: Intent) throws(ControlPlaneError) {
    let name: String = request.name
    let yields: Bool = intent.declaration.map(ledger.yields) == true
    defer { record(intent, yields: yields && claimedNetworks[name] == nil) }
    guard claimedNetworks[name] == nil else { return }
    guard let registry = host.networks else {
      throw .noAllocation(host.options.allocationBlocker)
    }
    if yields { try checkUnopposed(request) }
    if !intent.isCommand { try requireCluster() }
    // A file's former claim must not keep a subnet that the network no longer has.
    let subnet: IPv4Prefix? =
      request.subnet ?? (intent.isCommand ? nil : registry.network(named: name)?.subnet)
    if subnet == nil { try beginAgreement(of: intent) }
    let awaited: String?
    do { awaited = try negotiate(name, at: subnet, in: registry, for: intent) } catch {
      host.run { registry.abandon(name, &$0) }
      throw error
    }
    if let claimed: IPv4Prefix = claimedNetworks[name] { return intent.addresses = [claimed] }
    try beginAgreement(of: intent)
    try checkTime(of: intent, request, awaiting: awaited)
    if awaited == nil { proposalCount += 1 }
    if awaited == nil || intent.isCommand { ledger.schedule(intent, after: .milliseconds(100)) }
    throw .pending("the hosts to agree on its subnet" + (awaited.map { ": \($0)" } ?? ""))
  }

  /// Claims the network if the hosts agree. Returns what the proposal of a `subnet` waits for.
  private func negotiate(
    _ name: String, at subnet: IPv4Prefix?, in registry: NetworkController, for intent: Intent
  ) throws(ControlPlaneError) -> String? {
    let now: MeshInstant = host.dependencies.clock()
    guard let subnet else {
      guard proposalCount < Self.proposalCountMax, let space = host.addresses?.reachableSpace
      else { return nil }
      claimedNetworks[name] = try host.run { outbox throws(ControlPlaneError) in
        try registry.claim(name, in: space, at: now, &outbox)
      }
      return nil
    }
    return try host.run { outbox throws(ControlPlaneError) in
      if !intent.exists, let awaited = try registry.propose(name, at: subnet, at: now, &outbox) {
        return awaited
      }
      claimedNetworks[name] = try registry.claim(
        name, at: subnet, exists: intent.exists, at: now, &outbox)
      return nil
    }
  }

  /// The hosts that vote are those of the ring, for which a file has already waited.
  private func beginAgreement(of intent: Intent) throws(ControlPlaneError) {
    guard intent.isCommand, intent.agreementStart == nil else { return }
    intent.agreementStart = host.dependencies.clock().time
    try host.establishRing()
  }

  /// Throws once a command has waited too long.
  private func checkTime(
    of intent: Intent, _ request: NetworkRequest, awaiting reason: String?
  ) throws(ControlPlaneError) {
    guard let start: Duration = intent.agreementStart else { return }
    let time: Duration = host.dependencies.clock().time - start
    if let subnet: IPv4Prefix = request.subnet, let reason, time >= Self.agreementTimeout {
      throw .refused(
        .subnetUnavailable, "the network \(request.name) cannot have \(subnet): \(reason)")
    }
    guard time >= NetworkRequest.timeout else { return }
    throw .addressAwaited(
      "too few hosts have answered to choose a subnet for the network \(request.name)"
        + (host.networks?.adviceAboutAbsentHosts ?? ""))
  }
}
