// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import ControlTypes
package import Forwarding
package import HostNetwork
package import Inet
internal import Logging
internal import Mesh
package import Reports

/// A container's interface and the port it hangs on.
package struct ContainerAttachment {
  /// What happens once nothing is sent to the port any more.
  enum CloseAction: Equatable {
    /// The port is opened again, as its program or its length of frames is another one.
    case reopen
    /// The pair is gone already.
    case gone
    /// The pair is deleted, as somebody wants it so.
    case detach
    /// The pair is deleted, as the container's end is in a namespace that nobody attached.
    case moved
    /// The pair is deleted, as only our own socket keeps the container's namespace alive.
    case abandoned
  }

  /// What is known of the offloads of the container's end.
  enum OffloadState {
    /// They suit its port.
    case fitting
    /// They are as an earlier daemon has left them.
    case unknown
    /// They could not be switched off, and the log says so.
    case unreachable
  }

  /// Seconds for which a port is not opened again when its MTU changes once more.
  private static let mtuPauseSeconds: UInt64 = 10

  package var interface: ContainerInterface
  package let port: PortIndex
  /// Its device if that is one of DPDK, and the configuration file still names it.
  var device: DPDKDevice?
  /// Whether the data plane serves it.
  var isOpen = false
  var offloads: OffloadState = .fitting
  /// Why no frame passes; nil if they do.
  var problem: String?
  /// Nil as long as it stays.
  var departure: CloseAction?
  /// The longest packet that both ends carry, as they were found last.
  var mtu = 0
  /// The one by which the data plane limits its frames.
  var servedMTU = 0
  /// As they were found last.
  var routes = ContainerRoutes()
  /// Addresses that somebody took off it.
  private(set) var lostCount = 0
  /// When the port may be opened again for another one.
  private var mtuPauseEnd: UInt64 = 0
  /// The hardware address that a container on a VLAN was found with last.
  private var ownMAC: MACAddress?

  init(_ interface: ContainerInterface, at port: PortIndex) {
    self.interface = interface
    self.port = port
  }

  /// Whether the port has to be opened again because the MTU of one of its ends has changed.
  ///
  /// Not again for some seconds: containers change their own as they like, and it takes a moment.
  private mutating func hasOtherMTU(at seconds: UInt64) -> Bool {
    guard mtu != servedMTU, seconds >= mtuPauseEnd else { return false }
    mtuPauseEnd = seconds + ContainerAttachment.mtuPauseSeconds
    return true
  }

  /// Makes sure that the port is open, has our program or its socket, and takes frames as long as
  /// both ends carry; says why it is not open.
  mutating func serve(
    on hostEnd: Link, at now: MeshInstant, _ dependencies: Dependencies, _ outbox: inout EventOutbox
  ) -> String? {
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

  /// Whether frames still come to the open port; a client that is connected needs no file.
  private func isIntact(on hostEnd: Link, _ dependencies: Dependencies) -> Bool {
    let engine = dependencies.engine
    guard !interface.record.isDPDK else { return true }
    guard let memif else {
      return hostEnd.program?.identifier ?? 0 == engine.status(of: port)?.programIdentifier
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
    let socket: MemifSocket
    do {
      socket = try dependencies.host.listen(at: memif, in: interface.record.namespacePath)
    } catch {
      throw .host(error)
    }
    try dependencies.openPort(port, named: hostEnd.name, at: socket, mtu: mtu)
  }

  /// Whether it is worth a look that nothing gives reason for.
  ///
  /// Of a pair with both ends on the host the kernel tells every change, but not of a file.
  func mayChangeUnheard(_ dependencies: Dependencies) -> Bool {
    let record = interface.record
    return record.hasNamespace || !isOpen
      || !record.isDPDK && !dependencies.host.hasSocketFile(at: record.namespacePath)
  }

  /// Whether a memif port's container has ended, as far as that can be told.
  ///
  /// An abstract socket keeps its namespace alive, and so the pair. The container counts as ended
  /// when its path leads there no more and no client is connected.
  func isAbandoned(_ dependencies: Dependencies) -> Bool {
    guard let memif, MemifSocket.isAbstract(memif) else { return false }
    let record = interface.record
    do throws(HostNetworkError) {
      let found = try dependencies.host.containerNamespace(at: record.namespacePath)
      if found == record.namespaceInode { return false }
    } catch {
      switch error {
      case .namespaceMissing, .notANetworkNamespace, .hostNamespace: break
      default: return false
      }
    }
    return dependencies.engine.status(of: port)?.isLinkUp != true
  }

  /// Switches offloads off that a predecessor may have left, as soon as the engine reads the pair
  /// itself; a port without an XDP program is on the fast path, which takes them.
  mutating func finishFrames(_ dependencies: Dependencies) {
    guard offloads != .fitting, isOpen, interface.record.isVeth,
      dependencies.engine.status(of: port)?.programIdentifier != 0
    else { return }
    do {
      try dependencies.host.change(&interface, .finishFrames)
      offloads = .fitting
    } catch {
      guard offloads == .unknown else { return }
      offloads = .unreachable
      let advice = "if only ping works, run `ethtool -K INTERFACE tx off` in the container"
      dependencies.logger.warning(
        "container", metadata: metadata.merging(["problem": "\(error); \(advice)"]) { $1 })
    }
  }

  /// Gives the container its route to the resolver and its IPv6 side, which go whenever its
  /// interface is down.
  ///
  /// That fails if its path is gone; it then has the route from before, or from Docker.
  func lead(to resolver: IPv4Prefix?, _ dependencies: Dependencies) {
    guard vlan == nil, interface.record.isVeth, !interface.record.isAwaited else { return }
    var interface: ContainerInterface = interface
    if let resolver { try? dependencies.host.change(&interface, .route(resolver)) }
    mirror(dependencies)
  }

  /// Has its addresses of IPv6 follow those of IPv4.
  func mirror(_ dependencies: Dependencies) {
    guard dependencies.prefix != nil else { return }
    var interface: ContainerInterface = interface
    do { try dependencies.host.change(&interface, .mirror) } catch {
      dependencies.logger.warning(
        "container without IPv6", metadata: metadata.merging(["problem": "\(error)"]) { $1 })
    }
  }

  /// Keeps the record true; says what of it cannot be recorded.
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

  /// Tells if a container on a VLAN has given itself another hardware address.
  mutating func track(_ mac: MACAddress?, _ outbox: inout EventOutbox) {
    guard vlan != nil, mac != ownMAC ?? interface.record.mac else { return }
    ownMAC = mac
    emit(&outbox)
  }

  /// Tells that it is there, or has other addresses.
  func emit(_ outbox: inout EventOutbox) {
    let record = interface.record
    if let vlan {
      return outbox.send(.onVLAN(port, VLANMember(vlan: vlan, mac: ownMAC ?? record.mac)))
    }
    let occupant = AttachedContainer(
      mac: record.mac, addresses: record.addresses, isIsolated: record.isIsolated)
    outbox.emit(.occupant(port, occupant))
    if let number = interface.peer?.namespace {
      outbox.send(.names(.inNamespace(number, behind: interface.hostEnd)))
    }
    outbox.emit(.attached(report))
  }

  /// Whether it is in a namespace, by an interface of a name, if one is given.
  func matches(_ inode: UInt64, _ name: String? = nil) -> Bool {
    interface.record.container == inode
      && (name == nil || name == interface.record.containerInterface)
  }

  /// Whether a request for a namespace is about it; one that names no interface means a veth.
  func matches(_ inode: UInt64, meantBy name: String?) -> Bool {
    matches(inode, name) && (name != nil || interface.record.isVeth)
  }

  /// Whether the container was given an address on a VLAN, or else on the overlay.
  func has(_ address: IPv4Address, on network: VLAN? = nil) -> Bool {
    vlan == network && interface.record.addresses.contains { $0.address == address }
  }

  /// Whether Docker moved the interface into its container, and back when that ends.
  package var isDockers: Bool {
    DockerEndpoint.isBehind(
      namespace: interface.record.namespacePath, interface: interface.record.containerInterface)
  }

  /// Where it is, for people.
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
    (report.vlan, report.parent) = (vlan?.number, vlan?.parent)
    report.memif = memif.map { MemifReport(socket: $0, mac: record.mac, mtu: mtu) }
    if record.isDPDK { report.dpdk = DPDKReport(path: record.namespacePath, mtu: mtu) }
    return report
  }

  /// The same with its addresses of IPv6, if it has room for them.
  package func report(in prefix: ClusterPrefix?) -> AttachmentReport {
    var report: AttachmentReport = report
    if vlan == nil, mtu >= ClusterPrefix.mtuMin { report.mirror(in: prefix) }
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
