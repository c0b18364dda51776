// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
package import ContainerRuntimeAPI
internal import ControlPlane
internal import DockerClient
internal import IPAMComponents
package import Inet
internal import Logging
internal import Policy

// Keeps the `AddressHistory` and the `AddressMark` of each container in agreement.
extension ContainerWatcher {
  /// Covers the 5 s after which a restarted host allocates, or a peer gives up a reserved address.
  private static let reservationTimeout: Duration = .seconds(8)

  /// Handles `API.reserveDockerAddress`.
  package func reserve(_ request: AddressReservationRequest) async throws -> [IPv4Address] {
    guard let network = try await description(of: request.network, id: ""),
      let range = try await markableRange(of: network)
    else { return [] }
    let address: IPv4Address = try await reserve(
      in: range, name: request.name, container: request.container)
    await reconcileDisplaced()
    return [address]
  }

  private func reserve(
    in range: IPv4Prefix, name: String, container: String?
  ) async throws -> IPv4Address {
    try await withAllocationTimeout(Self.reservationTimeout) { [control] in
      try await control.reserveAddress(in: range, forName: name, container: container)
    }
  }

  /// Returns the addresses for a network's containers; nil unless a mark can name one.
  private func markableRange(of network: NetworkDescription) async throws -> IPv4Prefix? {
    guard let ipam = network.IPAM, ipam["Driver"] == .text(driverName),
      let subnet = await networks.subnet(of: network.Id)?.subnet,
      let pool = ipam["Config"].elements.first(where: {
        IPv4Prefix($0["Subnet"].string ?? "") != nil
      })
    else { return nil }
    // Docker lists the driver's gateway if the driver has chosen the subnet, and since 29.0 always.
    let isChosen: Bool = pool["Gateway"].string?.prefix { $0 != "/" } == "\(subnet.network)"
    if isChosen, try await !acceptsAddressesInAnyNetwork() { return nil }
    return IPv4Prefix(pool["IPRange"].string ?? "") ?? subnet
  }

  private func acceptsAddressesInAnyNetwork() async throws -> Bool {
    if engineVersion == nil {
      let reply: JSONValue? = try await engine.fetch("/version")
      engineVersion = reply?["Version"].string?.split(separator: ".").compactMap { Int($0) }
    }
    return engineVersion?.lexicographicallyPrecedes([29, 1]) == false
  }

  func reconcileDisplaced() async {
    for short in await control.takeDisplacedContainers() { await reconcile(at: short) }
  }

  /// Records the addresses of a running container.
  func recordAddresses(of container: DockerContainer) async throws {
    let service: String? = try await labels.declaration(of: container)?.service
    var own: [ContainerAddress] = await control.addresses(of: links.path(container.shortIdentifier))
      .map { container.address($0, recognition: .runtime, service: service) }
    for endpoint in (container.NetworkSettings.Networks ?? [:]).values {
      guard let prefix = endpoint.prefix, await networks.isAllocatedHere(endpoint.NetworkID ?? "")
      else { continue }
      // The container has stopped since the inspection, and another may have the address.
      let holder: String? = MACAddress(endpoint.MacAddress ?? "").map(AddressOwnerReport.docker)
      guard await control.holder(of: prefix.address) == holder else { return }
      let hasOwnMAC: Bool = container.Config.MacAddress?.lowercased() == endpoint.MacAddress
      var address: ContainerAddress = container.address(
        prefix, recognition: endpoint.recognition ?? (hasOwnMAC ? .runtime : nil), service: service)
      if endpoint.recognition == .mark, endpoint.requestedAddress != prefix.address {
        address.outdatedMark = endpoint.requestedAddress ?? IPv4Address(bits: 0)
      }
      own.append(address)
    }
    await control.setAddresses(
      own, of: container.shortIdentifier, keepsNames: container.HostConfig.AutoRemove != true)
  }

  /// Reserves the addresses that a container asks for before it runs, and corrects the marks of a
  /// clone and of a container that has lost its address.
  func checkMarks(of container: DockerContainer) async throws {
    for (name, endpoint) in container.NetworkSettings.Networks ?? [:]
    where endpoint.recognition != nil {
      guard let network = try await description(of: name, id: endpoint.NetworkID ?? ""),
        let subnet = await networks.subnet(of: network.Id)?.subnet,
        let range = try await markableRange(of: network)
      else { continue }
      let service: String? = try await labels.declaration(of: container)?.service
      func described(_ address: IPv4Address) -> ContainerAddress {
        container.address(
          IPv4Prefix(address, clamping: subnet.length), recognition: endpoint.recognition,
          service: service)
      }
      let wanted: ContainerAddress? = endpoint.requestedAddress.map(described)
      guard let mark = endpoint.DriverOpts?[AddressMark.option] else {
        if let wanted, await control.reserve(static: wanted) { await reconcileDisplaced() }
        continue
      }
      var own: IPv4Address? = await control.address(
        of: container.shortIdentifier, in: subnet, wanting: wanted, mark: mark)
      guard own != endpoint.requestedAddress else { continue }
      // In a full subnet, a new reservation would only displace the next container.
      if own == nil, await control.hasSpareAddress(in: range) {
        own = try await reserve(in: range, name: container.Id, container: nil)
      }
      logger.notice(
        "address changed",
        metadata: [
          "container": "\(container.name)", "network": "\(name)",
          "before": "\(endpoint.requestedAddress?.description ?? "any")",
          "address": "\(own?.description ?? "any")",
        ])
      let isRewritten: Bool = try await engine.rewriteEndpoint(of: container.Id, in: name) {
        [own] in
        AddressMark.marking($0, name: mark, address: own)
      }
      if isRewritten, let own { await control.assign(described(own)) }
    }
  }

  func outdatedMarkProblems() async -> [Problem] {
    let names: [String] = await control.containerAddresses().filter { $0.outdatedMark != nil }.map(
      \.name)
    return Problem.present([
      .addressNotReserved: Set(names).sorted().abridged.map {
        "\($0) did not start with a reserved address, and would get another after a reboot; run "
          + "`docker stop` and then `docker start` to keep the current one"
      }
    ])
  }
}

extension ControlPlane {
  /// Keeps marks off an `--ip` address, and takes it from a marked container that has not run yet.
  /// Compose creates all containers before it starts the first. Returns whether anything changed.
  fileprivate func reserve(static wanted: ContainerAddress) -> Bool {
    let other: ContainerAddress? = historyEntry(at: wanted.prefix.address)?.container
    guard !isAttached(wanted.prefix.address),
      other.map({ $0.recognition == .mark && $0.hostnames.isEmpty }) ?? true
    else { return false }
    assign(wanted)
    return true
  }

  /// Returns the address that a stopped container is entitled to, and reserves it for the
  /// container.
  fileprivate func address(
    of id: String, in subnet: IPv4Prefix, wanting wanted: ContainerAddress?, mark: String
  ) -> IPv4Address? {
    let known: ContainerAddress? = containerAddresses().first {
      $0.id == id && $0.recognition == .mark && $0.prefix.subnet == subnet
    }
    guard let wanted, known?.prefix ?? wanted.prefix == wanted.prefix else {
      return known?.prefix.address
    }
    let address: IPv4Address = wanted.prefix.address
    if let entry = historyEntry(at: address), known == nil {
      // A container shares its address with its replacement.
      if entry.container != nil { return entry.isMeant(forName: wanted.name) ? address : nil }
      guard [wanted.name, mark].contains(entry.name) else { return nil }
    } else if known == nil, !isFree(address),
      holder(of: address) != AddressOwnerReport.staticAddresses
    {
      return nil
    }
    assign(wanted)
    return address
  }
}

extension AddressHistory.Entry {
  /// Some tools rename a container, and then create its replacement under the former name.
  func isMeant(forName other: String) -> Bool { other == name || other == container?.name }
}

extension DockerContainer {
  func address(
    _ prefix: IPv4Prefix, recognition: ContainerAddress.Recognition?, service: String?
  ) -> ContainerAddress {
    var address = ContainerAddress(
      id: shortIdentifier, name: DockerName.permanent(name), prefix: prefix,
      recognition: recognition)
    address.service = service
    return address
  }
}

extension DockerContainer.Endpoint {
  var requestedAddress: IPv4Address? { IPv4Address(IPAMConfig?.IPv4Address ?? "") }

  var recognition: ContainerAddress.Recognition? {
    DriverOpts?[AddressMark.option] != nil ? .mark : requestedAddress == nil ? nil : .runtime
  }
}
