// SPDX-License-Identifier: Apache-2.0

internal import Components
package import Forwarding
internal import HostAPI
internal import HostNetwork
package import Inet
internal import Wire

/// Creates container interfaces, opening each data plane port before traffic can flow.
package struct InterfaceFactory {
  private let dependencies: Dependencies
  private let isMeshEncrypted: Bool
  /// See `ControlPlaneOptions.macPrefix`.
  private let macPrefix: UInt32?
  private var random: any RandomNumberGenerator & Sendable

  init(
    random: any RandomNumberGenerator & Sendable, isEncrypted: Bool, macPrefix: UInt32? = nil,
    _ dependencies: Dependencies
  ) {
    self.random = random
    self.macPrefix = macPrefix
    isMeshEncrypted = isEncrypted
    self.dependencies = dependencies
  }

  /// The number of full-size segments whose encrypted datagrams fit one UDP GSO packet. A longer
  /// GSO packet leaves a short remainder, which costs both hosts another pass through the kernel.
  private static func segmentsPerMessage(mtu: Int) -> Int {
    // The sender's name, the sequence field and the tag take 30 bytes.
    let size: Int = 30 + SleeveRecordHeader.length + EthernetHeader.length + mtu
    let room: Int = Int(UInt16.max) - SleeveEncapsulation.length - OuterIPv6Addresses.extraLength
    return max(1, min(room / size, CoalescedSegments.countMax))
  }

  /// A veth pair that is still down, with its open port or memif socket.
  package struct PendingInterface {
    package let port: PortIndex
    fileprivate let container: any PreparedContainerVeth
    fileprivate let mtu: Int
    package let mac: MACAddress
    /// The listening socket of a memif port; nil for other ports.
    fileprivate var socket: MemifSocket?
    fileprivate var device: DPDKDevice?
  }

  /// Creates a veth pair and opens its port while both ends are down, so that the host stack never
  /// receives the container's frames.
  ///
  /// The self-test brings both ends up briefly, with a program that captures the frames. For
  /// Docker, the container end stays on the host. A memif port gets only its socket, because a
  /// client would send immediately, and a DPDK device stays closed.
  mutating func prepare(
    _ request: AttachRequest.Validated, at port: PortIndex, mtu: Int,
    for endpoint: DockerEndpoint? = nil
  ) throws(ControlPlaneError) -> PendingInterface {
    let mac = request.mac ?? .randomStation(using: &random).withPrefix(macPrefix)
    var specification = AttachSpecification(
      namespacePath: request.namespace.networkNamespacePath, addresses: request.addresses,
      mtu: mtu,
      queueCount: min(dependencies.engine.workerCount, MemoryBudget.containerQueueCountMax),
      hostEnd: RecoveredAttachments.hostEndName(UInt32.random(in: .min ... .max, using: &random)))
    specification.mac = mac
    specification.vlan = request.vlan
    specification.gateway = request.gateway
    specification.bandwidth = request.bandwidth
    specification.isIsolated = request.isIsolated
    specification.hasMulticastRoute = request.hasMulticastRoute
    specification.keepsOffloads = dependencies.engine.kernelTable != nil
    if isMeshEncrypted, request.vlan == nil {
      specification.gsoSegmentCountMax = Self.segmentsPerMessage(mtu: mtu)
    }
    specification.isConfigured = request.isConfigured
    if let interface = request.interface { specification.interfaceName = interface }
    if let endpoint { specification.hostEnd = endpoint.hostEnd }
    specification.isNamedByDocker = endpoint?.hasCustomName == true
    if let endpoint, request.interface == nil || request.vlan != nil {
      specification.isAwaited = true
      specification.interfaceName = endpoint.containerEnd
    }
    if let name = request.memif {
      (specification.memif, specification.queueCount) = (name, 1)
      return try prepare(specification, at: port, mac: mac, socket: name)
    }
    if request.dpdk != nil { (specification.isDPDK, specification.queueCount) = (true, 1) }
    specification.vhostOptions = request.dpdk?.requestedOptions
    let container: any PreparedContainerVeth
    do { container = try dependencies.host.prepare(specification) } catch { throw .host(error) }
    if let device = request.dpdk {
      return PendingInterface(port: port, container: container, mtu: mtu, mac: mac, device: device)
    }
    do throws(ControlPlaneError) {
      let sender: TestFrameSender?
      do { sender = try container.testFrameSender() } catch { throw .host(error) }
      let cookie = UInt64.random(in: .min ... .max, using: &random)
      try dependencies.openPort(
        port, on: container.hostEnd,
        choosingModeBy: sender.map { .tested($0, cookie: cookie) } ?? .driver, vlan: request.vlan)
    } catch {
      container.discard()
      throw error
    }
    return PendingInterface(port: port, container: container, mtu: mtu, mac: mac)
  }

  private func prepare(
    _ specification: AttachSpecification, at port: PortIndex, mac: MACAddress, socket name: String
  ) throws(ControlPlaneError) -> PendingInterface {
    let host = dependencies.host
    let socket: MemifSocket
    do { socket = try host.listen(at: name, in: specification.namespacePath) } catch {
      throw .host(error)
    }
    do {
      return PendingInterface(
        port: port, container: try host.prepare(specification), mtu: specification.mtu, mac: mac,
        socket: socket)
    } catch {
      socket.withdraw()
      throw .host(error)
    }
  }

  /// Undoes `prepare`.
  func discard(_ preparation: PendingInterface) {
    if let socket = preparation.socket {
      socket.withdraw()
    } else {
      dependencies.closePort(preparation.port, keepsProgram: true)
    }
    preparation.container.discard()
  }

  /// Brings the veth pair up, or opens the memif or DPDK port. Its rules must already be published.
  func finish(_ preparation: PendingInterface) throws(ControlPlaneError) -> ContainerAttachment {
    let (port, name) = (preparation.port, preparation.container.hostEnd.name)
    do throws(ControlPlaneError) {
      if let socket = preparation.socket {
        try dependencies.openPort(port, named: name, at: socket, mtu: preparation.mtu)
      } else if let device = preparation.device {
        try dependencies.openPort(port, named: name, device, mtu: preparation.mtu)
      }
    } catch {
      discard(preparation)
      throw error
    }
    let interface: ContainerInterface
    do {
      interface = try preparation.container.finish()
    } catch {
      dependencies.closePort(preparation.port, keepsProgram: true)
      preparation.socket?.withdraw()
      throw .host(error)
    }
    var attachment = ContainerAttachment(interface, at: preparation.port)
    attachment.device = preparation.device
    attachment.isOpen = true
    attachment.mtu = preparation.mtu
    attachment.servedMTU = preparation.mtu
    return attachment
  }
}
