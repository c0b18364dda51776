// SPDX-License-Identifier: Apache-2.0

import ControlClient
import Inet
import Reports

/// Makes a container's interface.
struct NetworkPlugin {
  private let invocation: CNIInvocation
  private let client: ControlClient
  private let cache: AttachmentCache

  init(_ invocation: CNIInvocation) {
    self.invocation = invocation
    client = ControlClient(socketPath: invocation.socket)
    cache = AttachmentCache(invocation)
  }

  /// Does what is asked; returns what is to be printed.
  func run() throws(PluginError) -> String? {
    switch invocation.command {
    case .add: return try add().written()
    case .delete: try remove(invocation.attachmentID)
    case .check: try check()
    case .status: try client.checkService(withAddresses: invocation.otherAddressPlugin == nil)
    case .collect: try invocation.validAttachments().sweep(cache.guests, remove)
    }
    // Last, so that no address is given back while an interface has it.
    try otherPlugin()?.run(invocation.command)
    return nil
  }

  private func otherPlugin() throws(PluginError) -> DelegatedIPAMPlugin? {
    guard let name = invocation.otherAddressPlugin else { return nil }
    return try DelegatedIPAMPlugin(name, invocation)
  }

  // MARK: ADD

  private func add() throws(PluginError) -> CNIResult {
    let (attachmentID, other, mac) = (invocation.attachmentID, try otherPlugin(), try mac())
    let memif = try invocation.memif()
    var cacheEntry = AttachmentCache.Entry(netns: invocation.namespace)
    for known in [cacheEntry, cache.read(attachmentID)] {
      guard let report = try attachment(of: attachmentID, known) else { continue }
      throw PluginError(
        .refused, "\(attachmentID.ifname) of \(report.netns) is attached already: delete it first")
    }
    // Before anything is made, as this process may be killed at any moment.
    try cache.write(cacheEntry, for: attachmentID)
    var mayBeAttached = false
    do throws(PluginError) {
      let home = if let other { try home(from: other.add()) } else { try home() }
      var request = AttachRequest(
        netns: invocation.namespace, addresses: home.addresses, mac: mac,
        interface: invocation.interface, names: names, gateway: home.gateway,
        isolated: invocation.configuration.isolated ?? true)
      request.pod = invocation.arguments["K8S_POD_NAMESPACE"].map {
        "\($0)/\(invocation.arguments["K8S_POD_NAME"] ?? "")"
      }
      (request.memif, request.bandwidth) = (memif, invocation.bandwidth)
      mayBeAttached = true
      let report = try asking { () throws(ControlClientError) in
        try client.call(API.attach, request)
      }
      cacheEntry.mac = report.mac
      try cache.write(cacheEntry, for: attachmentID)
      return result(report, at: home)
    } catch {
      // If weftd cannot say whether the address is in use, it is left for DEL or GC.
      if !mayBeAttached || (try? remove(attachmentID)) != nil {
        cache.remove(attachmentID)
        _ = try? other?.run(.delete)
      }
      throw error
    }
  }

  /// What earlier plugins have made, and after it what this one has.
  private func result(_ report: AttachmentReport, at home: IPConfiguration) -> CNIResult {
    var result = invocation.configuration.prevResult ?? CNIResult()
    result.cniVersion = invocation.version
    var interfaces = result.interfaces ?? []
    interfaces.append(.init(name: report.hostInterface))
    interfaces.append(
      .init(name: report.interface, mac: "\(report.mac)", sandbox: invocation.namespace))
    // Earlier versions have neither field.
    if let memif = report.memif, invocation.version == "1.1.0" {
      interfaces[interfaces.count - 1].socketPath = memif.socket
      interfaces[interfaces.count - 1].mtu = memif.mtu
    }
    result.interfaces = interfaces
    let addresses = CNIResult.addresses(
      report.granted ?? report.addresses, gateway: home.gateway, alsoIn: report.ipv6Prefix,
      interface: interfaces.count - 1,
      for: invocation.version)
    result.ips = (result.ips ?? []) + addresses
    if let gateway = home.gateway {
      result.routes =
        (result.routes ?? []) + [.init(dst: CNIInvocation.everywhere, gw: "\(gateway)")]
      if let other: IPv6Address = report.ipv6Prefix?.address(of: gateway) {
        result.routes?.append(.init(dst: CNIInvocation.everywhereInIPv6, gw: "\(other)"))
      }
    }
    // Plugins in Go write an empty one for none.
    let resolvers = [invocation.configuration.dns, home.resolver, result.dns].compactMap(\.self)
    result.dns = resolvers.first { $0 != .init() } ?? resolver(for: report, at: home)
    return result
  }

  /// What a container is to have.
  private struct IPConfiguration {
    var addresses: [AddressArgument]
    /// Nil: it reaches nobody elsewhere.
    var gateway: IPv4Address?
    /// Whether the gateway is this host, which answers queries for names as well.
    var isOurs: Bool = false
    /// What another plugin says about names.
    var resolver: CNIInvocation.Configuration.Resolver?
  }

  /// By what another plugin gives.
  private func home(from given: CNIResult) throws(PluginError) -> IPConfiguration {
    let all = given.ips ?? []
    let prefixes = all.compactMap { IPv4Prefix($0.address) }
    guard !all.isEmpty, prefixes.count == all.count else {
      throw PluginError(
        .configuration,
        "ipam.type: the plugin returned \(all.map(\.address)); configure it for IPv4 only")
    }
    var home = IPConfiguration(addresses: prefixes.map { .address($0) }, resolver: given.dns)
    let routes = given.routes ?? invocation.configuration.ipam?.routes
    if try invocation.hasDefaultRoute(among: routes) {
      let gateways = [routes?.first?.gw] + all.map(\.gateway)
      home.gateway = gateways.compactMap { IPv4Address($0 ?? "") }.first
    }
    return home
  }

  /// With addresses of Weft's own.
  private func home() throws(PluginError) -> IPConfiguration {
    let hasDefaultRoute = try invocation.hasDefaultRoute(
      among: invocation.configuration.ipam?.routes)
    let (client, subnet) = (client, try invocation.subnet())
    var home = IPConfiguration(addresses: subnet.map { [.subnet($0)] } ?? [])
    let wanted = try invocation.wantedAddresses(client)
    if !wanted.isEmpty { home.addresses = wanted.map { .address($0) } }
    guard hasDefaultRoute else { return home }
    home.gateway = try invocation.gateway()
    if home.gateway == nil {
      // In the container's own subnet, or answers would not find back.
      let own = wanted.first.map { IPv4Prefix($0.network, clamping: $0.length) } ?? subnet
      home.gateway = try asking { () throws(ControlClientError) in
        try client.call(API.expose, ExposeRequest(addresses: own.map { [.subnet($0)] } ?? []))
          .addresses.first?.address
      }
      home.isOurs = true
    }
    return home
  }

  /// This host, for containers whose names are kept here; nil for pods, which have their own.
  private func resolver(
    for report: AttachmentReport, at home: IPConfiguration
  ) -> CNIInvocation.Configuration.Resolver? {
    guard invocation.arguments["K8S_POD_NAMESPACE"] == nil, let names = try? client.call(API.names)
    else { return nil }
    if report.memif == nil, let server = names.server(behind: report.interface) {
      return .init(
        nameservers: ["\(server)"], domain: names.domain, search: [DNSStatusReport.searchDomain])
    }
    guard home.isOurs, let gateway = home.gateway else { return nil }
    return .init(nameservers: ["\(gateway)"], domain: names.domain, search: [names.domain])
  }

  private func mac() throws(PluginError) -> MACAddress? {
    let configuration = invocation.configuration
    let configured = configuration.runtimeConfig?.mac ?? configuration.args?.cni?.mac
    guard let text = configured ?? invocation.arguments["MAC"], !text.isEmpty else { return nil }
    guard let mac = MACAddress(text) else {
      throw PluginError(.configuration, "'\(text)' is not a MAC address like 02:00:00:00:00:0a")
    }
    return mac
  }

  /// What podman calls the container; pods have names in Kubernetes' own DNS.
  private var names: [String] {
    guard invocation.arguments["K8S_POD_NAMESPACE"] == nil, let known = try? client.call(API.names)
    else { return [] }
    let aliases = invocation.configuration.runtimeConfig?.aliases?[invocation.network] ?? []
    return known.names(
      among: [invocation.arguments["K8S_POD_NAME"]].compactMap(\.self) + aliases,
      ofContainer: invocation.containerID)
  }

  // MARK: DEL, GC and CHECK

  /// What was written down at `ADD`, else what the runtime says; nil if neither knows a namespace.
  private func cacheEntry(of attachmentID: CNIAttachmentID) -> AttachmentCache.Entry? {
    if let cacheEntry = cache.read(attachmentID) { return cacheEntry }
    guard attachmentID == invocation.attachmentID else { return nil }
    let earlier = invocation.configuration.prevResult?.interfaces?.last {
      $0.name == attachmentID.ifname && $0.sandbox != nil
    }
    let netns = invocation.namespace.isEmpty ? earlier?.sandbox : invocation.namespace
    // A DEL that is repeated must not hit the next container at the same path.
    let isTaken = cache.guests.contains {
      $0.ifname == attachmentID.ifname && cache.read($0)?.netns == netns
    }
    guard let netns, !isTaken else { return nil }
    return AttachmentCache.Entry(netns: netns, mac: earlier?.mac.flatMap { MACAddress($0) })
  }

  private func attachment(
    of attachmentID: CNIAttachmentID, _ cacheEntry: AttachmentCache.Entry?
  ) throws(PluginError) -> AttachmentReport? {
    guard let cacheEntry else { return nil }
    return try asking { () throws(ControlClientError) in try client.call(API.listAttachments) }
      .first {
        $0.netns == cacheEntry.netns && $0.interface == attachmentID.ifname
          && $0.mac == cacheEntry.mac ?? $0.mac
      }
  }

  /// Nothing is to be done for what is not there: runtimes ask more than once.
  private func remove(_ attachmentID: CNIAttachmentID) throws(PluginError) {
    if let report = try attachment(of: attachmentID, cacheEntry(of: attachmentID)) {
      let request = DetachRequest(netns: report.netns, interface: report.interface)
      do { _ = try client.call(API.detach, request) } catch {
        guard case .refused(status: 404, _) = error else { throw PluginError(error) }
      }
    }
    cache.remove(attachmentID)
  }

  private func check() throws(PluginError) {
    let (attachmentID, place) = (
      invocation.attachmentID, "\(invocation.interface) of \(invocation.namespace)"
    )
    guard let report = try attachment(of: attachmentID, cacheEntry(of: attachmentID)) else {
      throw PluginError(.changed, "\(place) is not attached: restart the container")
    }
    guard report.state == .attached else {
      throw PluginError(.changed, "\(place) passes no frames: \(report.detail)")
    }
    try invocation.checkEarlierAddresses(areAmong: report.addresses)
    // The client of a memif port has its own routes.
    if report.memif == nil { try invocation.checkEarlierGateway(is: report.gateway) }
  }
}
