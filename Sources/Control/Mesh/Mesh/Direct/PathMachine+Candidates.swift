// SPDX-License-Identifier: Apache-2.0

import Inet

// Derives this host's addresses and its kind of NAT from what peers have reflected.
extension PathMachine {
  mutating func announceAddresses(_ mesh: MeshView) {
    areAddressesStale = false
    guard !mesh.options.forcesTCP else { return }
    outputs.append(
      .announce(
        PathCandidates(
          local: ownCandidates(mesh).local, reflected: Self.shortlist(publicAddresses(mesh)))))
  }

  /// This host's NAT and the address outside of it; nil until a neighbour has seen a datagram.
  func nat(_ mesh: MeshView) -> (mapping: NATMapping, address: UnderlaySocketAddress)? {
    let candidates: PathCandidates = candidates(adding: [], mesh)
    return (candidates.outside ?? candidates.reflected.first).map { (candidates.mapping, $0) }
  }

  /// The addresses from the configuration, and those at which peers have dialled this host.
  private func publicAddresses(_ mesh: MeshView) -> [UnderlaySocketAddress] {
    let dialled: [String] = mesh.sessions.inboundHosts.keys.compactMap { name in
      mesh.topology.peers[name]?.connection(with: mesh.options.name).flatMap {
        $0.isOutbound ? $0.address : nil
      }
    }
    return mesh.options.addresses + Set(dialled).sorted().compactMap { UnderlaySocketAddress($0) }
  }

  func ownCandidates(_ mesh: MeshView) -> PathCandidates {
    candidates(adding: publicAddresses(mesh), mesh)
  }

  /// `unobserved` are outside addresses that no neighbour has reflected.
  private func candidates(
    adding unobserved: [UnderlaySocketAddress], _ mesh: MeshView
  ) -> PathCandidates {
    let neighbours: [MeshConnection] = mesh.sessionOfPeer.sorted { $0.key < $1.key }.compactMap {
      mesh.connections[$0.value]
    }
    let own: [UnderlayAddress] = neighbours.map(\.local.address) + direct.addresses
    // The port that each observer outside the NAT sees. An observer's own router may change the
    // port, so the mesh port wins.
    var ports: [UnderlayAddress: UInt16] = [:]
    var reflected: [UnderlaySocketAddress] = []
    for connection in neighbours {
      for seen in [connection.reflection.own].compactMap(\.self)
        + connection.reflection.others.reversed()
      where seen.isCandidate {
        reflected.append(seen)
        let observer: UnderlayAddress = connection.remote.address
        if !seen.address.isIPv6, !own.contains(seen.address), ports[observer] != mesh.options.port {
          ports[observer] = seen.port
        }
      }
    }
    for prober in ports.isEmpty ? [] : tables.values.map(\.prober) {
      guard let path: UDPPath = prober.path, path.monitor.state.isWorking,
        path.route.localPort == nil,
        !prober.localCandidates.contains(path.route.remote)
      else { continue }
      let observer: UnderlayAddress = path.route.remote.address
      guard !observer.isIPv6, !reflected.contains(where: { $0.address == observer }) else {
        continue
      }
      ports[observer] = min(ports[observer] ?? .max, path.reflectedPort)
    }
    reflected = reflected.filter { $0.port == mesh.options.port } + reflected
    let local: [UnderlaySocketAddress] =
      mesh.options.addresses.filter(\.address.isPrivate)
      + own.map { UnderlaySocketAddress($0, port: mesh.options.port) }
    return PathCandidates(
      local: Self.shortlist(local),
      reflected: Self.shortlist(
        Array(reflected.prefix(1)) + unobserved.filter { !local.contains($0) } + reflected),
      mapping: mapping(seenAs: Array(ports.values), mesh), canSearch: direct.canSearch)
  }

  private func mapping(seenAs ports: [UInt16], _ mesh: MeshView) -> NATMapping {
    if ports.isEmpty { return .untranslated }
    if ports.contains(mesh.options.port) { return .portPreserving }
    if ports.count == 1 { return .undetermined }
    return Set(ports).count < ports.count ? .endpointIndependent : .endpointDependent
  }

  /// Removes duplicates, and leaves room for both address families.
  private static func shortlist(_ all: [UnderlaySocketAddress]) -> [UnderlaySocketAddress] {
    var seen: Set<UnderlaySocketAddress> = []
    let unique: [UnderlaySocketAddress] = all.filter { $0.isCandidate && seen.insert($0).inserted }
    let families = [unique.filter { !$0.address.isIPv6 }, unique.filter(\.address.isIPv6)]
    return Array(families.interleaved().prefix(PathCandidates.countMax))
  }
}
