// SPDX-License-Identifier: Apache-2.0

internal import ServiceComponents
internal import Components
internal import DNSAPI
internal import DNSComponents
internal import Forwarding
package import ForwardingAPI
internal import ForwardingComponents
package import HostAPI
internal import HostComponents
internal import HostNetwork
internal import IPAMAPI
internal import IPAMComponents
package import Inet
package import Mesh
package import MeshAPI
internal import MeshComponents
internal import PolicyComponents
internal import Replication
package import StatusAPI

// Assembles status reports from the components.
extension Dispatcher {
  func statusReport(startedAt start: MeshInstant) -> StatusReport {
    let now = dependencies.clock()
    let workers = dependencies.engine.workers()
    let account = workers.map { FrameAccounting(values: $0.counters) }
    let sum = account.dropFirst().reduce(account.first ?? .none) { $0 + $1 }
    let (underlayReport, underlayProblems) = underlay.report(longestMTU: containers.longestMTU)
    let lossCounts = containers.lossCounts
    var problems: [Problem] = underlayProblems
    problems += Problem.present([
      .hostPortFailed: hostPort.report, .ipv6Disabled: hostPort.ipv6Problem,
    ])
    problems += hostPort.problems + addressProblems
    problems += listeners.problems { listener(at: $0).title() }
    problems += containers.problems + clients.problems(name: clientName(at:))
    let mesh: MeshSummaryReport? = meshSummary()
    problems += members?.problems ?? memberList?.problems ?? []
    problems += peers?.problems(at: now) ?? []
    problems += nicknameProblems
    problems += allocationReport()?.codedProblems ?? []
    problems += networks?.problems ?? []
    problems += names?.report.codedProblems ?? []
    problems += firewall?.problems ?? []
    if firewall?.isTakingOver == false { problems += cluster.portForwards.problems }
    var report = StatusReport(
      version: Version.text, hostName: options.hostName,
      uptimeSeconds: UInt64(start.duration(to: now).components.seconds),
      underlay: underlayReport, overlayMTU: UInt32(clamping: underlay.overlayMTU),
      workers: workers.enumerated().map { index, worker in
        WorkerReport(index, worker, loads: loads)
      },
      ports: portReports(), endpoints: endpoints.reports(underlay: interfaceName(of: .underlay)),
      macs: tables.macCountReport(), budget: MemoryBudgetReport(dependencies.engine.budget()),
      mesh: mesh, allocation: allocationReport(),
      names: names?.report,
      losses: ResourceLossReport(
        attachments: lossCounts.attachments, addresses: lossCounts.addresses,
        underlay: underlay.interruptionCount),
      frames: FrameAccountingReport(sum),
      drops: DropReason.allCases.map {
        DropReport(reason: $0.identifier, sentence: $0.sentence, frames: sum.dropped($0))
      })
    let scaling: WorkerScalingStatus = dependencies.engine.scalingStatus
    (report.workerCeiling, report.workerMoves) = (UInt32(scaling.ceiling), scaling.moveCount)
    report.queueMoves = scaling.queueMoveCount
    report.add(problems + loads.problems(scaling))
    report.add(vlans.problems + (dependencies.engine.kernelTable?.problems ?? []))
    report.add(tables.problems { place(at: $0) })
    report.add(endpoints.problems + shaperProblems(of: report.ports))
    report.datapath = DatapathReport(
      options.config, hasTCPrograms: dependencies.engine.kernelTable != nil,
      underlay: underlayReport, workers: report.workers)
    report.fastPath = dependencies.engine.kernelTable?.report
    if let subnets = firewall?.gatewaySubnets, !subnets.isEmpty { report.gateways = subnets }
    report.frames.received += report.fastPath?.carried ?? 0
    report.frames.sent += report.fastPath?.carried ?? 0
    report.multicastGroups = groupCount
    report.nat = peers?.natReport
    report.filter = tables.filterReport
    report.add(tables.quotaProblems)
    report.cluster = cluster.report
    report.add(secondaryInterfaces.problems + bridgeIsolationProblems)
    report.add(clusterProblems)
    report.mesh?.relayedBytes = workers.reduce(0) {
      $0 &+ $1.counters[WorkerCounter.relayedBytes.rawValue]
    }
    report.tables = tables.report(of: workers, at: now)
    return report
  }

  /// The frames that the kernel has dropped on their way to the workers.
  var lostBeforeWorkers: UInt64 {
    (ownPorts + containers.ports + vlans.ports)
      .compactMap { dependencies.engine.status(of: $0)?.kernelDrops }
      .reduce(0) { $0 &+ $1.missed &+ $1.receiveDropped &+ $1.receiveRingFull }
  }

  /// Returns all attachments in the order in which they were attached.
  func attachmentReports() -> [AttachmentReport] {
    containers.ports.compactMap { attachmentReport(of: $0) }
  }

  func attachmentReport(of port: PortIndex) -> AttachmentReport? {
    var report = containers.report(of: port)
    report?.pod = pod(at: port)
    report?.isolated = isolation.isIsolated(port)
    report?.labels = cluster.replicator.containerIdentity(at: port).labels.flatMap {
      $0.isEmpty ? nil : $0
    }
    return report
  }

  func macReports() -> [MACReport] {
    tables.macReports(at: dependencies.clock()) { interfaceName(of: $0) }
  }

  private func meshSummary() -> MeshSummaryReport? {
    guard let mesh = meshReport() else { return nil }
    var summary = MeshSummaryReport(mesh)
    if var paths: [PeerPathReport] = summary.paths {
      peers?.completePaths(&paths)
      summary.paths = paths
    }
    learnNicknames(from: mesh)
    summary.membership = members?.report(in: mesh) ?? memberList?.report(in: mesh)
    let limited: [LimitedHostReport] = cluster.replicator.limitedHostReports
    if !limited.isEmpty { summary.membership?.limited = limited }
    if peers?.isDuplicate(at: dependencies.clock()) == true { summary.membership?.duplicate = true }
    // Disconnected hosts are known as members or, without keys, as owners of addresses.
    let hosts: [HostReport]? = knownHosts(in: mesh)
    let known: [PeerReference] =
      hosts?.filter {
        options.isLimited ? $0.state == .member : $0.isAdmitted
      }
      .map { PeerReference(name: $0.name, nickname: $0.nickname) }
      ?? allocationReport()?.shares.map(\.owner) ?? []
    var listed = Set(mesh.peers.map(\.name) + mesh.paths.keys)
    let isRefused: Bool =
      summary.membership.map { $0.state == .removed || $0.refusal != nil || $0.duplicate == true }
      ?? false
    let advice: String =
      isRefused
      ? "the cluster refuses this host" : MeshPathStatus.adviceForSilentHost(port: summary.port)
    for peer in known where listed.insert(peer.name).inserted {
      let retirement: String? = hosts?.first { $0.name == peer.name }?.retiresInSeconds.map {
        "the host is ephemeral, and retires in \(TextReport.duration($0)) unless it returns"
      }
      summary.paths?.append(
        PeerPathReport(
          peer: peer, path: PathReport(kind: .unreachable, advice: retirement ?? advice)))
    }
    return summary
  }

  /// IPAM's store has the nicknames of unreachable hosts.
  func learnNicknames(from mesh: MeshReport) {
    members?.learnNicknames(
      (allocationReport()?.shares.map(\.owner) ?? [])
        + mesh.peers.map { PeerReference(name: $0.name, nickname: $0.nickname) })
  }

  func meshReport() -> MeshReport? {
    guard var report = peers?.report(at: dependencies.clock(), isKnown: { tables.knows($0) }) else {
      return nil
    }
    let mode = dependencies.engine.status(of: .underlay)?.mode
    for (place, connection) in report.connections.enumerated()
    where (mode == .memif || mode == .dpdk) && connection.underlay == "xdp" {
      report.connections[place].underlay = mode == .memif ? "memif" : "dpdk"
    }
    guard mode == .segments else { return report }
    tables.annotateFastPath(in: &report, blocker: dependencies.engine.kernelTable?.blocker)
    return report
  }

  /// A peer with its nickname, if that is known.
  func reference(to peer: PeerName) -> PeerReference {
    PeerReference(name: peer, nickname: peers?.nickname(of: peer) ?? "")
  }

  /// Display names for the indices in trace records.
  var traceNames: TraceDisplayNames {
    var ports: [PortIndex: TraceDisplayNames.Port] = [:]
    for port in ownPorts + containers.ports + vlans.ports {
      ports[port] = TraceDisplayNames.Port(
        interface: interfaceName(of: port), kind: port.kind,
        netns: containers.namespacePath(of: port), pod: pod(at: port))
    }
    let names = tables.names
    let bySleeve = peers?.peersBySleeve ?? []
    return TraceDisplayNames(
      ports: ports,
      endpoints: names.endpoints.mapValues { name in
        TraceDisplayNames.Endpoint(
          address: name.address, network: name.network, port: endpoints.port(of: name) ?? 0)
      },
      peers: names.peers.mapValues(\.description),
      sleevePeers: Set(names.peers.filter { bySleeve.contains($0.value) }.keys),
      rules: tables.ruleNames, kubernetes: cluster.replicator.kubernetesNames)
  }

  /// Describes the location of a MAC address for use in messages.
  func place(of mac: MACAddress) -> String {
    if let own = containers.place(of: mac) { return "which is \(own)" }
    guard let location = tables.location(of: mac) else {
      return "somewhere on the overlay"
    }
    return place(at: location)
  }

  private func place(at location: Location) -> String {
    guard location.isEndpoint else {
      let address = containers.report(of: location.port)?.addresses.first?.address
      return "behind \(interfaceName(of: location.port))\(address.map { " (\($0))" } ?? "")"
    }
    let names = tables.names
    if let peer = names.peers[location.endpoint] {
      return "on host \(peers?.title(of: peer) ?? "\(peer)")"
    }
    return names.endpoints[location.endpoint].map { "on host \($0.address)" } ?? "on another host"
  }

  private var addressProblems: [Problem] {
    containers.addressConflicts.map { address, holder, mac in
      "\(address) is used twice: \(holder) has it, and \(mac), \(place(of: mac)):"
        + " detach one of the two"
    }.coded(.addressDuplicated)
  }

  private func pod(at port: PortIndex) -> String? { cluster.replicator.pod(at: port) }

  private var ownPorts: [PortIndex] { [.host, .underlay, .sockets] }

  private func interfaceName(of port: PortIndex) -> String {
    switch port {
    case .host: hostPort.interfaceName
    case .underlay, .sockets: underlay.interfaceName(of: port)
    default: vlans.name(of: port) ?? containers.interfaceName(of: port)
    }
  }

  private func portReports() -> [PortReport] {
    (ownPorts + containers.ports + vlans.ports).compactMap { port in
      dependencies.engine.status(of: port).map {
        var report = PortReport(port, $0, interface: interfaceName(of: port))
        report.transmitDrops = $0.transmitDrops.byReason
        report.pod = pod(at: port)
        report.name = clientName(at: port)
        report.outage = clients.outage(at: port)
        return report
      }
    }
  }

  /// Returns nil unless the port is a memif or DPDK port of a container or guest.
  private func clientName(at port: PortIndex) -> String? {
    guard let record = containers.all[port]?.interface.record, !record.isVeth else { return nil }
    return pod(at: port) ?? cluster.replicator.names(at: port).first
      ?? ContainerNamespace.label(record.namespacePath)
  }
}

extension ControlPlane {
  package func statusReport() -> StatusReport {
    var report = dispatcher.statusReport(startedAt: startedAt)
    report.add(ports.problems + storeState.problems)
    return report
  }

  /// Returns all attachments in the order in which they were attached.
  package func attachmentReports() -> [AttachmentReport] { dispatcher.attachmentReports() }

  package func attachmentReports(in path: String, orWith macs: [MACAddress]) -> [AttachmentReport] {
    let keys: [AttachmentTable.Key] = [.namespacePath(path)] + macs.map { .mac($0) }
    return Set(keys.flatMap { dispatcher.containers.all.ports(with: $0) })
      .sorted { $0.number < $1.number }.compactMap { dispatcher.attachmentReport(of: $0) }
  }
  package func macReports() -> [MACReport] { dispatcher.macReports() }

  package func meshReport() -> MeshReport? { dispatcher.meshReport() }

  /// Returns the encryption status of each peer with an encrypted link.
  package func securityReports() -> [PeerName: EncryptionReport] {
    dispatcher.peers?.securityReports(at: dependencies.clock()) ?? [:]
  }
}
