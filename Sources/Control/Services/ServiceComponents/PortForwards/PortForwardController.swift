// SPDX-License-Identifier: Apache-2.0

package import Claims
package import Components
internal import Config
package import Forwarding
internal import HostNetwork
package import Inet
package import Mesh
package import ServiceAPI
package import Store

/// The port forwards that persist across restarts.
package struct SavedPortForwards {
  /// Exports and one-port imports, by name.
  var services: [String: PortForwardRequest] = [:]
  /// The published ports of each container, by MAC address.
  var published: [String: PublishedPorts.Record] = [:]

  package init() {}

  package init(_ stored: StoredState, from path: String) throws(StoreError) {
    services = try stored.records(.service, from: path)
    for kind in [StoreRecordKind.privateExport, .rangeForward] {
      services.merge(try stored.records(kind, from: path)) { later, _ in later }
    }
    published = try stored.records(.publishedPorts, from: path)
  }
}

/// Keeps the ports that only this host forwards: exports, one-port imports, and the published ports
/// of podman's containers.
package final class PortForwardController: Component, ClaimSource {
  private let options: ControlPlaneOptions
  private var requests: [String: PortForwardRequest]
  private var published: PublishedPorts
  /// The resolved addresses of target names.
  private var targets: [String: [IPv4Address]] = [:]
  /// The host's own overlay addresses.
  private var exposed: [IPv4Prefix] = []
  /// Whether the claims and the firewall's rules are outdated.
  private var hasChanged: Bool = false
  private var rules = PortForwardRules()
  private var addressClaims: [HostAddressClaim] = []

  /// Without a firewall, the saved forwards stay in the store and have no effect.
  package init(_ options: ControlPlaneOptions, saved: SavedPortForwards) {
    self.options = options
    requests = options.hasFirewall ? saved.services : [:]
    published = PublishedPorts(saved: options.hasFirewall ? saved.published : [:])
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .hostAddresses(let prefixes): exposed = prefixes
    case .attachedContainer(let port, let attachedContainer):
      guard published.record(attachedContainer, at: port, &outbox) else { return }
    // This event follows the restoration of existing attachments.
    case .configured: published.forgetAbsent(&outbox)
    case .second: return requestTargets(&outbox)
    default: return
    }
    announceChange(&outbox)
  }

  /// Takes the answer to `DNSControlRequest.namesWanted`.
  package func setTargets(_ known: [String: [IPv4Address]], _ outbox: inout EventOutbox) {
    guard known != targets else { return }
    targets = known
    announceChange(&outbox)
  }

  private func requestTargets(_ outbox: inout EventOutbox) {
    let names = Set(requests.values.map(\.target.host)).filter { IPv4Address($0) == nil }
    if !names.isEmpty { outbox.send(.names(.namesWanted(names))) }
    // Host records are needed to know whether targets can reply without source NAT.
    if options.config.firewall.keepsSource,
      requests.values.contains(where: { $0.direction == .export })
    {
      outbox.send(.replicator(.membersWanted))
    }
  }

  /// Delayed until a new target is resolved, as the port would refuse connections meanwhile.
  private func announceChange(_ outbox: inout EventOutbox) {
    hasChanged = true
    outbox.sendOncePublished(.claimsChanged)
  }

  // MARK: Claims

  package func updateClaims(in catalog: inout ClaimCatalog) {
    guard hasChanged else { return }
    let claims: [Claim] = requests.values.flatMap { $0.claims(on: options.peerName) }
    for kind in [ClaimOwner.Kind.export, .onePortImport] {
      catalog.set(claims.filter { $0.owner.kind == kind }, ofAll: kind)
    }
    catalog.set(published.claims, ofAll: .container)
  }

  /// These ports lose only to each other, which the order of their rules implements.
  package func apply(_ plan: ClaimPlan, _ outbox: inout EventOutbox) {
    guard hasChanged else { return }
    hasChanged = false
    let all: [PortForwardReport] = services
    addressClaims = Array(Set(all.flatMap(addressClaims(of:))))
    let before: PortForwardRules = rules
    rules.publications = published.publications(from: exposed)
    rules.privateExports = all.compactMap(ServiceFrontend.init(privateExport:))
    rules.redirections = all.filter { $0.service.scope == nil }.map { report in
      FirewallRules.PortForward(
        port: report.service.port, count: report.service.ports.count,
        isUDP: report.service.transport == .udp,
        isForOverlay: report.service.direction == .import, targets: report.addresses,
        targetPort: report.service.target.port)
    }
    if rules != before { outbox.send(.firewall(.portForwards(rules))) }
  }

  package var hostAddressClaims: [HostAddressClaim] { addressClaims }

  /// An import is open at all addresses of the host, and an unresolved target may be anywhere.
  private func addressClaims(of report: PortForwardReport) -> [HostAddressClaim] {
    let isReached: Bool = report.addresses.allSatisfy(reaches) && !report.addresses.isEmpty
    guard report.service.direction == .export, isReached else { return [.keep(reaching: nil)] }
    return report.addresses.map { .keep(reaching: IPv4Prefix($0, clamping: 32)) }
  }

  private func reaches(_ target: IPv4Address) -> Bool { exposed.contains { $0.contains(target) } }
}

// MARK: - Requests

extension PortForwardController {
  /// Throws if the service exists with another definition, or exceeds the limit.
  package func check(_ service: PortForwardRequest) throws(ControlPlaneError) {
    guard requests[service.name] != service else { return }
    guard requests[service.name] == nil else {
      throw .refused(
        .nameTaken,
        "the service \(service.name) already exists; change its target with `weft service bind`, "
          + "or remove it with `weft service rm`")
    }
    guard requests.count < PortForwardRequest.countMax else {
      throw .refused(
        .limitReached, "this host has \(PortForwardRequest.countMax) services; remove one first")
    }
  }

  package func checkLimit(adding record: PublishedPorts.Record) throws(ControlPlaneError) {
    try published.checkLimit(adding: record)
  }

  /// Sets services by name. Nil removes one.
  package func set(_ services: [String: PortForwardRequest?], _ outbox: inout EventOutbox) {
    var changes: [StoreChange] = []
    for (name, service) in services {
      requests[name] = service
      let own: StoreRecordKind? = service.map {
        $0.ports.count > 1 ? .rangeForward : $0.scope == nil ? .service : .privateExport
      }
      let kinds: [StoreRecordKind] = [.service, .privateExport, .rangeForward]
      changes += kinds.map { StoreChange($0, name, $0 == own ? service : nil) }
    }
    outbox.save(changes)
    requestTargets(&outbox)
    announceChange(&outbox)
  }

  /// Publishes a container's ports until it is detached.
  package func publish(
    _ record: PublishedPorts.Record, at port: PortIndex, _ outbox: inout EventOutbox
  ) {
    published.set(record, at: port, &outbox)
    announceChange(&outbox)
  }
}

// MARK: - Reports

extension PortForwardController {
  /// All exports and imports, sorted by name.
  package var services: [PortForwardReport] {
    requests.values.sorted { $0.name < $1.name }.map { service in
      let host = service.target.host
      return PortForwardReport(
        service, addresses: IPv4Address(host).map { [$0] } ?? targets[host] ?? [])
    }
  }

  package func request(called name: String) -> PortForwardRequest? { requests[name] }

  /// The sorted names of all imported services.
  package var importNames: [String] {
    services.map(\.service).filter { $0.direction == .import }.map(\.name)
  }

  package func service(called name: String) throws(ControlPlaneError) -> PortForwardReport {
    guard let report = services.first(where: { $0.service.name == name }) else {
      throw .noService(name)
    }
    return report
  }

  package var problems: [Problem] {
    let unreached: [String] = services.compactMap { report in
      let name: String = report.service.name
      if exposed.isEmpty {
        return "the service \(name) needs this host on the overlay; run `weft expose`"
      }
      guard report.service.direction == .export,
        let far = report.addresses.first(where: { !reaches($0) })
      else { return nil }
      return "the service \(name) forwards to \(far), and this host has no address in its "
        + "subnet; run `weft expose net:SUBNET`"
    }
    return unreached.coded(.hostNotExposed)
      + published.problems(from: exposed, hasIPv6: options.ipv6Prefix != nil)
  }
}

extension ServiceFrontend {
  /// Returns nil for an import or a public export.
  fileprivate init?(privateExport report: PortForwardReport) {
    let export: PortForwardRequest = report.service
    guard export.scope != nil else { return nil }
    self.init(nil, port: export.port, count: export.ports.count, isUDP: export.transport == .udp)
    (scope, isScopeExpected) = (export.scope, true)
    if export.ports.count > 1 { choice = .clientHash }
    for address in report.addresses {
      targets[SocketAddress(address, port: export.target.port)] = 1
    }
  }
}
