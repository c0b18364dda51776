// SPDX-License-Identifier: Apache-2.0

import IPAMAPI
import APIClient
import ContainerRuntimeAPI
import DNSAPI
import HostAPI
import Inet

/// The main CNI role: creates and deletes a container's overlay interface.
struct NetworkPlugin {
  private let invocation: CNIInvocation
  private let client: APIClient
  private let cache: AttachmentCache

  init(_ invocation: CNIInvocation) {
    self.invocation = invocation
    client = APIClient(socketPath: invocation.socket)
    cache = AttachmentCache(invocation)
  }

  /// Runs the command and returns its output, if any.
  func run() throws(PluginError) -> String? {
    switch invocation.command {
    case .add: return try add().written()
    case .delete: try remove(invocation.attachmentID)
    case .check: try check()
    case .status: try client.checkService(withAddresses: invocation.delegatedIPAMName == nil)
    case .collect: try invocation.validAttachments().sweep(cache.attachments, remove)
    }
    // Delegate last, so that no address is released while an interface still has it.
    try otherPlugin()?.run(invocation.command)
    return nil
  }

  private func otherPlugin() throws(PluginError) -> DelegatedIPAMPlugin? {
    guard let name = invocation.delegatedIPAMName else { return nil }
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
    // Write the cache entry first, because this process may be killed at any time.
    try cache.write(cacheEntry, for: attachmentID)
    var mayBeAttached = false
    do throws(PluginError) {
      let ipConfiguration =
        if let other { try addressing(from: other.add()) } else { try addressing() }
      var request = AttachRequest(
        netns: invocation.namespace, addresses: ipConfiguration.addresses, mac: mac,
        interface: invocation.interface, names: names, gateway: ipConfiguration.gateway,
        isolated: invocation.configuration.isolated ?? true)
      request.pod = invocation.arguments["K8S_POD_NAMESPACE"].map {
        "\($0)/\(invocation.arguments["K8S_POD_NAME"] ?? "")"
      }
      (request.memif, request.bandwidth) = (memif, invocation.bandwidth)
      announceStart()
      mayBeAttached = true
      let report = try client.ask(API.attach, request)
      cacheEntry.mac = report.mac
      try cache.write(cacheEntry, for: attachmentID)
      try applyLabels(to: report)
      return result(report, at: ipConfiguration)
    } catch {
      // If the address may still be in use, leave it for DEL or GC.
      if !mayBeAttached || (try? remove(attachmentID)) != nil {
        cache.remove(attachmentID)
        _ = try? other?.run(.delete)
      }
      throw error
    }
  }

  /// Kubernetes expects a new pod to get a new address, so only podman's names count.
  private func announceStart() {
    let isPod: Bool = invocation.arguments["K8S_POD_NAMESPACE"] != nil
    let request = ContainerStartRequest(
      owner: AddressOwnerReport.attachment(
        netns: invocation.namespace, interface: invocation.interface),
      container: invocation.containerID,
      name: (isPod ? nil : invocation.arguments["K8S_POD_NAME"]) ?? invocation.containerID)
    // An older weftd does not know the request, and any other error recurs in the attach.
    try? client.call(API.announceStart, request)
  }

  /// Appends this attachment to `prevResult`.
  private func result(_ report: AttachmentReport, at ipConfiguration: IPConfiguration) -> CNIResult
  {
    var result = invocation.configuration.prevResult ?? CNIResult()
    result.cniVersion = invocation.version
    var interfaces = result.interfaces ?? []
    interfaces.append(.init(name: report.hostInterface))
    interfaces.append(
      .init(name: report.interface, mac: "\(report.mac)", sandbox: invocation.namespace))
    // These fields were added in CNI 1.1.0.
    if let memif = report.memif, invocation.version == "1.1.0" {
      interfaces[interfaces.count - 1].socketPath = memif.socket
      interfaces[interfaces.count - 1].mtu = memif.mtu
    }
    result.interfaces = interfaces
    let addresses = CNIResult.addresses(
      report.granted ?? report.addresses, gateway: ipConfiguration.gateway,
      alsoIn: report.ipv6Prefix,
      interface: interfaces.count - 1,
      for: invocation.version)
    result.ips = (result.ips ?? []) + addresses
    if let gateway = ipConfiguration.gateway {
      result.routes =
        (result.routes ?? []) + [.init(dst: CNIInvocation.everywhere, gw: "\(gateway)")]
      if let other: IPv6Address = report.ipv6Prefix?.address(of: gateway) {
        result.routes?.append(.init(dst: CNIInvocation.ipv6DefaultRoute, gw: "\(other)"))
      }
    }
    // Go plugins write an empty object when there are no DNS settings.
    let resolvers = [invocation.configuration.dns, ipConfiguration.resolver, result.dns].compactMap(
      \.self)
    result.dns = resolvers.first { $0 != .init() } ?? resolver(for: report, at: ipConfiguration)
    return result
  }

  /// The addresses, gateway and DNS settings for a container.
  private struct IPConfiguration {
    var addresses: [AddressArgument]
    /// The next hop of the default route; nil for no default route.
    var gateway: IPv4Address?
    /// Whether the gateway is this host, which also serves DNS.
    var isOurs: Bool = false
    /// The DNS settings from a delegated IPAM plugin.
    var resolver: CNIInvocation.Configuration.Resolver?
  }

  /// Builds the IP configuration from a delegated IPAM plugin's result.
  private func addressing(from given: CNIResult) throws(PluginError) -> IPConfiguration {
    let all = given.ips ?? []
    let prefixes = all.compactMap { IPv4Prefix($0.address) }
    guard !all.isEmpty, prefixes.count == all.count else {
      throw PluginError(
        .configuration,
        "ipam.type: the plugin returned \(all.map(\.address)); configure it for IPv4 only")
    }
    var ipConfiguration = IPConfiguration(
      addresses: prefixes.map { .address($0) }, resolver: given.dns)
    let routes = given.routes ?? invocation.configuration.ipam?.routes
    if try invocation.hasDefaultRoute(among: routes) {
      let gateways = [routes?.first?.gw] + all.map(\.gateway)
      ipConfiguration.gateway = gateways.compactMap { IPv4Address($0 ?? "") }.first
    }
    return ipConfiguration
  }

  /// Builds the IP configuration for Weft's own IPAM, exposing the host as the gateway if needed.
  private func addressing() throws(PluginError) -> IPConfiguration {
    let hasDefaultRoute = try invocation.hasDefaultRoute(
      among: invocation.configuration.ipam?.routes)
    let subnet = try invocation.subnet()
    var ipConfiguration = IPConfiguration(addresses: subnet.map { [.subnet($0)] } ?? [])
    let wanted = try invocation.wantedAddresses(client)
    if !wanted.isEmpty { ipConfiguration.addresses = wanted.map { .address($0) } }
    guard hasDefaultRoute else { return ipConfiguration }
    ipConfiguration.gateway = try invocation.gateway()
    if ipConfiguration.gateway == nil {
      // The gateway must be in the container's subnet for replies to be routed back.
      let own = wanted.first.map(\.subnet) ?? subnet
      let request = ExposeHostRequest.forOwnUse(own.map { [.subnet($0)] } ?? [])
      ipConfiguration.gateway = try client.ask(API.expose, request).addresses.first?.address
      ipConfiguration.isOurs = true
    }
    return ipConfiguration
  }

  /// Returns DNS settings that point to weftd; nil for Kubernetes pods, which use cluster DNS.
  private func resolver(
    for report: AttachmentReport, at ipConfiguration: IPConfiguration
  ) -> CNIInvocation.Configuration.Resolver? {
    guard invocation.arguments["K8S_POD_NAMESPACE"] == nil, let names = try? client.call(API.names)
    else { return nil }
    if report.memif == nil, let server = names.server(behind: report.interface) {
      return .init(
        nameservers: ["\(server)"], domain: names.domain, search: [DNSStatusReport.searchDomain])
    }
    guard ipConfiguration.isOurs, let gateway = ipConfiguration.gateway else { return nil }
    return .init(nameservers: ["\(gateway)"], domain: names.domain, search: [names.domain])
  }

  /// podman passes a pod name without a Kubernetes namespace.
  private func applyLabels(to report: AttachmentReport) throws(PluginError) {
    guard invocation.arguments["K8S_POD_NAME"] != nil,
      invocation.arguments["K8S_POD_NAMESPACE"] == nil,
      DockerName.isIdentifier(invocation.containerID)
    else { return }
    let request = PodmanLabelsRequest(container: invocation.containerID, netns: report.netns)
    do { _ = try client.call(API.applyPodmanLabels, request) } catch {
      // An older weftd has no labels.
      guard case .refused(status: 404, _) = error else { throw PluginError(error) }
    }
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

  /// The container's Podman name and aliases; empty for Kubernetes pods.
  private var names: [String] {
    guard invocation.arguments["K8S_POD_NAMESPACE"] == nil, let known = try? client.call(API.names)
    else { return [] }
    let aliases = invocation.configuration.runtimeConfig?.aliases?[invocation.network] ?? []
    return known.names(
      among: [invocation.arguments["K8S_POD_NAME"]].compactMap(\.self) + aliases,
      ofContainer: invocation.containerID)
  }

  // MARK: DEL, GC and CHECK

  /// Returns the entry cached by `ADD`, falling back to the runtime's values. Nil if the namespace
  /// is unknown.
  private func cacheEntry(of attachmentID: CNIAttachmentID) -> AttachmentCache.Entry? {
    if let cacheEntry = cache.read(attachmentID) { return cacheEntry }
    guard attachmentID == invocation.attachmentID else { return nil }
    let earlier = invocation.configuration.prevResult?.interfaces?.last {
      $0.name == attachmentID.ifname && $0.sandbox != nil
    }
    let netns = invocation.namespace.isEmpty ? earlier?.sandbox : invocation.namespace
    // A repeated DEL must not detach a newer container at the same path.
    let isTaken = cache.attachments.contains {
      $0.ifname == attachmentID.ifname && cache.read($0)?.netns == netns
    }
    guard let netns, !isTaken else { return nil }
    return AttachmentCache.Entry(netns: netns, mac: earlier?.mac.flatMap { MACAddress($0) })
  }

  private func attachment(
    of attachmentID: CNIAttachmentID, _ cacheEntry: AttachmentCache.Entry?
  ) throws(PluginError) -> AttachmentReport? {
    guard let cacheEntry else { return nil }
    let candidates: [AttachmentReport] = try client.ask(API.listAttachments, ()).filter {
      $0.netns == cacheEntry.netns && $0.mac == cacheEntry.mac ?? $0.mac
    }
    // KubeVirt renames the interface.
    return candidates.first { $0.interface == attachmentID.ifname }
      ?? candidates.first { $0.mac == cacheEntry.mac }
  }

  /// Detaches the container. Idempotent, because runtimes repeat `DEL`.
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
    let missing: [IPv4Prefix] = report.missingAddresses ?? []
    // A pod's sandbox may have moved the addresses to a network stack of its own.
    let isMoved: Bool = !missing.isEmpty && invocation.arguments["K8S_POD_NAMESPACE"] != nil
    try invocation.checkEarlierAddresses(
      areAmong: report.addresses.filter { isMoved || !missing.contains($0) })
    // Such a stack and a memif client manage their own routes.
    if report.memif == nil, !isMoved { try invocation.checkEarlierGateway(is: report.gateway) }
  }
}
