// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import DNSAPI
internal import HostAPI
internal import Inet
internal import Logging

/// Registers the DNS names of Docker's containers, and tells the resolver who asks it.
final class ContainerNames {
  private struct Name: Hashable, Comparable {
    let hostname: String
    let address: IPv4Address

    static func < (left: Name, right: Name) -> Bool {
      (left.hostname, left.address) < (right.hostname, right.address)
    }
  }

  private let host: any ContainerHost
  /// The names of each container's last run.
  private var registered: [String: Set<Name>] = [:]
  /// The containers that reach Weft's resolver only through the host.
  private var bridgeClients: Set<String> = []
  /// Docker's default DNS servers.
  private var servers: [UnderlayAddress] = []
  private var reported: (servers: [UnderlayAddress], isAskedOnHost: Bool) = ([], false)

  init(_ host: any ContainerHost) { self.host = host }

  func hostnames(of id: String) -> [String] { Set(registered[id]?.map(\.hostname) ?? []).sorted() }

  /// Replaces a running container's names. `chosen` overrides those of the `linked` addresses.
  /// Returns the addresses that have lost all names.
  func update(_ facts: ContainerFacts, linked: [IPv4Prefix], chosen: [String]?) -> Set<IPv4Address>
  {
    var wanted: Set<Name> = names(chosen ?? all(facts.hostnames, of: facts), at: linked)
    let attached: [IPv4Prefix] = host.attachments(in: [facts.sandbox ?? ""]).flatMap(\.addresses)
    for prefix in attached {
      let own: [String]? = facts.endpoints.first { $0.prefix?.address == prefix.address }?.hostnames
      wanted.formUnion(names(all(own ?? facts.hostnames, of: facts), at: [prefix]))
    }
    let gone: Set<Name> = (registered[facts.id] ?? namesBeforeRestart(facts)).subtracting(wanted)
    for name in gone.sorted() { remove(name.hostname, at: name.address, of: facts.fullID) }
    registered[facts.id] = []
    add(wanted, of: facts.fullID)
    for endpoint in facts.endpoints {
      guard let prefix = endpoint.prefix, attached.contains(prefix) else { continue }
      add(withheld: endpoint.withheldAliases, of: facts.fullID, at: prefix)
    }
    return Set(gone.map(\.address)).subtracting(wanted.map(\.address))
  }

  /// Covers a container that was renamed while weftd was down.
  private func namesBeforeRestart(_ facts: ContainerFacts) -> Set<Name> {
    let outdated: [ContainerAddress] = host.history.addresses(of: facts.id).filter {
      $0.name != DockerName.permanent(facts.name)
    }
    return Set(
      outdated.flatMap {
        names(qualified([$0.name, host.memberName(of: $0.name) ?? ""]), at: [$0.prefix])
      })
  }

  /// Returns the fully qualified names for one of a container's addresses.
  func all(_ own: [String], of facts: ContainerFacts) -> [String] {
    let member: String? =
      facts.hasMemberName ? host.memberName(of: DockerName.permanent(facts.name)) : nil
    return qualified(own.filter { $0 != facts.id }) + qualified([member ?? ""])
  }

  /// Appends the domain to the names that lack it.
  func qualified(_ names: [String]) -> [String] {
    guard let domain = host.domain else { return [] }
    return names.filter { !$0.isEmpty }.prefix(DNSRecordRequest.countMax).map {
      let name: String = $0.hasSuffix(".") ? $0 : $0 + "."
      return name.lowercased().hasSuffix("." + domain.lowercased()) ? name : name + domain
    }
  }

  func add(_ hostnames: [String], of fullID: String, at prefixes: [IPv4Prefix]) {
    add(names(hostnames, at: prefixes), of: fullID)
  }

  func add(withheld aliases: [String], of fullID: String, at prefix: IPv4Prefix) {
    for hostname in qualified(aliases) {
      add([hostname], of: fullID, at: [prefix])
      host.prefer(prefix, of: hostname)
    }
  }

  /// Without a hostname, removes all names of the address.
  func remove(_ hostname: String?, at address: IPv4Address, of fullID: String) {
    guard host.domain != nil else { return }
    do {
      try host.removeNames(.init(hostname: hostname, container: fullID, addresses: [address]))
    } catch {
      log(error, of: fullID)
    }
  }

  func forget(_ id: String) {
    registered[id] = nil
    setAsksThroughHost(false, id)
  }

  private func names(_ hostnames: [String], at prefixes: [IPv4Prefix]) -> Set<Name> {
    guard host.domain != nil else { return [] }
    return Set(prefixes.flatMap { at in hostnames.map { Name(hostname: $0, address: at.address) } })
  }

  private func add(_ names: Set<Name>, of fullID: String) {
    registered[DockerName.short(fullID), default: []].formUnion(names)
    for one in names.sorted() {
      do {
        try host.addName(.init(hostname: one.hostname, container: fullID, addresses: [one.address]))
      } catch {
        log(error, of: fullID)
      }
    }
  }

  /// Docker allows names that are invalid in DNS, and the container may have stopped.
  private func log(_ error: ControlPlaneError, of fullID: String) {
    host.logger.info(
      "no name", metadata: ["container": "\(DockerName.short(fullID))", "reason": "\(error)"])
  }

  // MARK: Clients of the resolver

  func setDefaultServers(_ new: [UnderlayAddress]) {
    servers = new
    reportClients()
  }

  func setAsksThroughHost(_ asks: Bool, _ id: String) {
    if asks { bridgeClients.insert(id) } else { bridgeClients.remove(id) }
    reportClients()
  }

  private func reportClients() {
    let isAsked: Bool =
      !bridgeClients.isEmpty || servers.contains(UnderlayAddress(OverlayDNS.resolverAddress))
    guard (servers, isAsked) != reported else { return }
    reported = (servers, isAsked)
    host.setDockerResolvers(servers, isAskedOnHost: isAsked)
  }
}
