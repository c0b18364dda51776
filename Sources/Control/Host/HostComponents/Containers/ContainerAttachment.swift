// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
package import Forwarding
internal import Glibc
package import HostAPI
package import HostNetwork
package import Inet
internal import Logging
internal import Mesh

/// A container's interface and the state of its data plane port.
package struct ContainerAttachment {
  /// The action to take once no snapshot forwards to the port.
  enum CloseAction: Equatable {
    /// Reopen the port, because its BPF program or MTU changed.
    case reopen
    /// The veth pair no longer exists.
    case gone
    /// Delete the veth pair on request.
    case detach
    /// Delete the veth pair, because the container end was moved to another namespace.
    case moved
    /// Delete the veth pair, because only our memif socket keeps the namespace alive.
    case abandoned
  }

  /// The offload settings of the container-side veth.
  enum OffloadState {
    /// The offloads match the port's driver.
    case matching
    /// The offloads were inherited from a previous daemon.
    case unknown
    /// Disabling the offloads failed, which has been logged.
    case unreachable
  }

  /// The minimum interval between reopening a port for MTU changes.
  private static let mtuPauseSeconds: UInt64 = 10

  package var interface: ContainerInterface
  package let port: PortIndex
  /// The DPDK device, if this is a requested guest or a DPDK port that is still configured.
  var device: DPDKDevice?
  /// Whether the data plane port is open.
  var isOpen = false
  var offloads: OffloadState = .matching
  /// Why the attachment is not forwarding, or nil if it is.
  var problem: String?
  /// What to do once the port has closed; nil unless it is closing.
  var departure: CloseAction?
  /// The effective MTU of the veth pair, as last observed.
  var mtu = 0
  /// The MTU that the data plane enforces.
  var servedMTU = 0
  var routes = DefaultRouteRole()
  /// The limits of the label `weft.bandwidth`.
  var bandwidth: Bandwidth?
  /// Why the interface's qdiscs do not match `bandwidth`.
  private(set) var bandwidthError: String?
  /// The number of addresses removed externally.
  private(set) var lostCount = 0
  /// The attachment's addresses that the interface does not have.
  private var missingAddresses: [IPv4Prefix] = []
  /// The earliest time, in seconds, to reopen the port for another MTU change.
  private var mtuPauseEnd: UInt64 = 0
  /// Since when an end of the veth pair has been down, in seconds.
  private var downSince: UInt64?
  /// The MAC address that a VLAN container has set for itself, if any.
  private var ownMAC: MACAddress?

  init(_ interface: ContainerInterface, at port: PortIndex) {
    self.interface = interface
    self.port = port
    device = interface.record.vhostOptions.flatMap {
      try? DPDKDevice(vhostSocket: interface.record.namespacePath, options: $0)
    }
  }

  /// Whether the port must be reopened for a new MTU.
  ///
  /// Rate-limited, because reopening is slow and containers can change their MTU at will.
  private mutating func hasOtherMTU(at seconds: UInt64) -> Bool {
    guard mtu != servedMTU, seconds >= mtuPauseEnd else { return false }
    mtuPauseEnd = seconds + ContainerAttachment.mtuPauseSeconds
    return true
  }

  /// Opens the port, or reopens it if its program, socket or MTU changed. Returns an error message
  /// if it cannot be opened.
  mutating func serve(
    on hostEnd: Link, at now: MeshInstant, _ dependencies: Dependencies, _ outbox: inout EventOutbox
  ) -> String? {
    defer { dependencies.engine.kernelTable?.setHasQdisc(hostEnd.hasQdisc, port: port) }
    if isOpen {
      let hasOtherMTU = hasOtherMTU(at: now.seconds)
      if hasOtherMTU {
        dependencies.logger.notice(
          "container's MTU changed", metadata: metadata.merging(["mtu": "\(mtu)"]) { $1 })
      }
      guard hasOtherMTU || !isIntact(on: hostEnd, dependencies) else { return nil }
      isOpen = false
      departure = .reopen
      outbox.send(.tables(.portLeft(port)))
      outbox.sendOncePublished(.event(.portClosing(port)))
      return nil
    }
    do { try open(on: hostEnd, dependencies) } catch { return error.description }
    isOpen = true
    servedMTU = mtu
    outbox.emit(.portOpened(port, receivesFloods: vlan == nil))
    return nil
  }

  /// Whether the open port still has its program or socket. A connected memif client needs no
  /// socket file.
  private func isIntact(on hostEnd: Link, _ dependencies: Dependencies) -> Bool {
    let engine = dependencies.engine
    guard !interface.record.isDPDK else { return true }
    guard let memif else {
      return engine.status(of: port)?.hasProgram(xdp: hostEnd.program?.identifier) == true
    }
    return MemifSocket.isAbstract(memif) || dependencies.host.hasSocketFile(at: memif)
      || engine.status(of: port)?.isLinkUp == true
  }

  private func open(on hostEnd: Link, _ dependencies: Dependencies) throws(ControlPlaneError) {
    if interface.record.isDPDK {
      guard let device else { throw .engine(EngineFailure("removed from the configuration")) }
      return try dependencies.openPort(port, named: hostEnd.name, device, mtu: mtu)
    }
    guard let memif else {
      return try dependencies.openPort(
        port, on: hostEnd, mtu: mtu, choosingModeBy: .present, isRetry: problem != nil, vlan: vlan)
    }
    let socket: (listener: MemifSocket, client: MemifConnection?)
    do {
      socket = try dependencies.listenForMemif(
        at: memif, in: interface.record.namespacePath, named: hostEnd.name)
    } catch {
      throw .host(error)
    }
    try dependencies.openPort(
      port, named: hostEnd.name, at: socket.listener, mtu: mtu, client: socket.client)
    dependencies.inherited.finishMemif(named: hostEnd.name)
  }

  /// Whether the attachment needs polling.
  ///
  /// Netlink reports all changes to a veth pair in the host namespace, but not to a socket file.
  func needsPolling(_ dependencies: Dependencies) -> Bool {
    let record = interface.record
    return record.hasNamespace || !isOpen
      || !record.isDPDK && !dependencies.host.hasSocketFile(at: record.namespacePath)
  }

  /// Whether a memif port's container appears to have exited.
  ///
  /// An abstract socket keeps the namespace, and so the veth pair, alive. The container counts as
  /// exited once its path no longer refers to that namespace and no client is connected.
  func isAbandoned(_ dependencies: Dependencies) -> Bool {
    guard let memif, MemifSocket.isAbstract(memif), isNamespaceGone(dependencies) else {
      return false
    }
    return dependencies.engine.status(of: port)?.isLinkUp != true
      && dependencies.inherited.memif(named: interface.hostEnd)?.client == nil
  }

  /// Whether the recorded path no longer refers to the container's namespace.
  private func isNamespaceGone(_ dependencies: Dependencies) -> Bool {
    let record: AttachmentRecord = interface.record
    do throws(HostNetworkError) {
      return try dependencies.host.containerNamespace(at: record.namespacePath)
        != record.namespaceInode
    } catch {
      switch error {
      case .namespaceMissing, .notANetworkNamespace, .hostNamespace: return true
      default: return false
      }
    }
  }

  /// Docker ends a container without a detach, so its interface is no loss.
  func hasExitedInDocker(_ dependencies: Dependencies) -> Bool {
    report.isDockerEndpoint && isNamespaceGone(dependencies)
  }

  /// Docker moves an interface back to the host when its container ends or leaves the network.
  var departureAfterMove: CloseAction { report.isDockerEndpoint ? .detach : .moved }

  /// Returns the problem of an end that is down. Docker takes an interface down before it moves the
  /// interface, so its containers get 2 s.
  mutating func lastingProblem(of findings: InterfaceDrift, at now: MeshInstant) -> String? {
    downSince = findings.problem == nil ? nil : downSince ?? now.seconds
    guard let downSince, !report.isDockerEndpoint || now.seconds >= downSince + 2 else {
      return nil
    }
    return findings.problem
  }

  /// Disables inherited offloads if the port uses AF_XDP. The fast path supports them.
  mutating func disableOffloads(_ dependencies: Dependencies) {
    guard offloads != .matching, isOpen, interface.record.isVeth,
      dependencies.engine.status(of: port)?.programIdentifier != 0
    else { return }
    do {
      try dependencies.host.change(&interface, .disableOffloads)
      offloads = .matching
    } catch {
      guard offloads == .unknown else { return }
      offloads = .unreachable
      let advice = "if only ping works, run `ethtool -K INTERFACE tx off` in the container"
      dependencies.logger.warning(
        "container", metadata: metadata.merging(["problem": "\(error); \(advice)"]) { $1 })
    }
  }

  /// Restores the container's resolver route and IPv6 configuration, which a link-down removes.
  ///
  /// Fails if the namespace path is gone, leaving any route set earlier or by Docker.
  func lead(to resolver: IPv4Prefix?, _ dependencies: Dependencies) {
    guard vlan == nil, interface.record.isVeth, !interface.record.isAwaited else { return }
    var interface: ContainerInterface = interface
    if let resolver {
      let route: IPv4Prefix =
        report.isDockerEndpoint ? OverlayDNS.dockerResolverAddresses : resolver
      try? dependencies.host.change(&interface, .route(route))
    }
    mirror(dependencies)
  }

  /// Makes the qdiscs match `bandwidth`, if the interface is in its container.
  mutating func limit(_ dependencies: Dependencies) {
    bandwidthError = interface.record.isVeth || bandwidth == nil ? nil : "limits need a veth"
    guard interface.record.isVeth, !interface.record.isAwaited else { return }
    do {
      try dependencies.host.change(&interface, .limit(bandwidth))
    } catch .system(let error) where error.errno == EEXIST && error.call == "RTM_NEWQDISC" {
      bandwidthError =
        "the interface has another qdisc; remove that, and the limit applies within a minute"
    } catch {
      bandwidthError = "\(error)"
    }
  }

  /// Syncs the container's IPv6 addresses with its IPv4 addresses.
  func mirror(_ dependencies: Dependencies) {
    guard dependencies.prefix != nil else { return }
    var interface: ContainerInterface = interface
    do { try dependencies.host.change(&interface, .mirror) } catch {
      dependencies.logger.warning(
        "container without IPv6", metadata: metadata.merging(["problem": "\(error)"]) { $1 })
    }
  }

  /// Updates the attachment record to match the interface. Returns a message if a rename cannot be
  /// recorded.
  mutating func record(_ findings: InterfaceDrift, _ dependencies: Dependencies) -> String? {
    let (host, logger) = (dependencies.host, dependencies.logger)
    var problem: String?
    if let name = findings.newName {
      do {
        try host.change(&interface, .recordName(name))
        logger.notice("container's interface renamed", metadata: metadata)
      } catch {
        problem = "its new name in the container cannot be recorded: \(error); rename it there"
      }
    }
    missingAddresses = findings.missingAddresses
    guard !findings.lostAddresses.isEmpty else { return problem }
    do {
      try host.change(&interface, .recordLoss(findings.lostAddresses))
      lostCount += findings.lostAddresses.count
      let text = findings.lostAddresses.map(\.description).joined(separator: " ")
      logger.notice(
        "container's addresses lost",
        metadata: metadata.merging(["lost": "\(text)"]) { $1 })
    } catch {
      logger.error("container's record", metadata: ["problem": "\(error)"])
    }
    return problem
  }

  /// Nil on the overlay.
  package var vlan: VLAN? { interface.record.vlan }

  /// The socket of a memif port; nil for a veth.
  package var memif: String? { interface.record.memif }

  /// Reports a VLAN container's change of MAC address.
  mutating func track(_ mac: MACAddress?, _ outbox: inout EventOutbox) {
    guard vlan != nil, mac != ownMAC ?? interface.record.mac else { return }
    ownMAC = mac
    emit(&outbox)
  }

  /// Announces the attachment and its current addresses to other components.
  func emit(_ outbox: inout EventOutbox) {
    let record = interface.record
    if let vlan {
      return outbox.send(.onVLAN(port, VLANMember(vlan: vlan, mac: ownMAC ?? record.mac)))
    }
    let attachedContainer = AttachedContainer(
      mac: record.mac, addresses: record.addresses, isIsolated: record.isIsolated,
      canMigrate: !record.isVeth)
    outbox.emit(.attachedContainer(port, attachedContainer))
    if let number = interface.peer?.namespace {
      outbox.send(.names(.inNamespace(number, behind: interface.hostEnd)))
    }
    outbox.emit(.attached(report))
  }

  /// Whether the attachment is in this namespace and, if given, has this interface name.
  func matches(_ inode: UInt64, _ name: String? = nil) -> Bool {
    interface.record.container == inode
      && (name == nil || name == interface.record.containerInterface)
  }

  /// Whether a request refers to this attachment. Without an interface name, only a veth matches.
  func matches(_ inode: UInt64, meantBy name: String?) -> Bool {
    matches(inode, name) && (name != nil || interface.record.isVeth)
  }

  /// Whether Docker moves the interface into the container, and back out when it exits.
  package var isDockerEndpoint: Bool {
    interface.record.isNamedByDocker
      || DockerEndpoint.isBehind(
        namespace: interface.record.namespacePath, interface: interface.record.containerInterface)
  }

  /// A description of the attachment for use in messages.
  package var place: String {
    let record = interface.record
    if let dpdk = report.dpdk { return "the DPDK port \(dpdk.device)" }
    guard record.hasNamespace else { return "the memif port \(record.namespacePath)" }
    return "\(record.containerInterface) of \(record.namespacePath)"
  }

  package var report: AttachmentReport {
    let record = interface.record
    var report = AttachmentReport(
      hostInterface: interface.hostEnd, interface: record.containerInterface,
      netns: record.namespacePath, mac: ownMAC ?? record.mac, addresses: record.addresses,
      state: problem == nil ? .attached : .down, detail: problem ?? "")
    report.gateway = routes.gateway
    report.missingAddresses = missingAddresses.isEmpty ? nil : missingAddresses
    report.isNamedByDocker = record.isNamedByDocker
    (report.vlan, report.parent) = (vlan?.number, vlan?.parent)
    report.memif = memif.map { MemifReport(socket: $0, mac: record.mac, mtu: mtu) }
    if record.isDPDK { report.dpdk = DPDKReport(path: record.namespacePath, mtu: mtu) }
    return report
  }

  /// Returns the report with IPv6 addresses, if the MTU is large enough for IPv6.
  package func report(in prefix: ContainerIPv6Prefix?) -> AttachmentReport {
    var report: AttachmentReport = report
    if vlan == nil, mtu >= ContainerIPv6Prefix.mtuMin { report.mirror(in: prefix) }
    return report
  }

  var metadata: Logger.Metadata {
    [
      "interface": "\(interface.hostEnd)", "netns": "\(interface.record.namespacePath)",
      "mac": "\(interface.record.mac)",
      "addresses": "\(interface.record.addresses.map(\.description).joined(separator: ","))",
    ]
  }
}
