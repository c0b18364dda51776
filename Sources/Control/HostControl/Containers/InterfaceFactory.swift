// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import ControlTypes
package import Forwarding
internal import HostNetwork
package import Inet
internal import Reports

/// Makes containers' interfaces, each with an open port before anything can pass.
package struct InterfaceFactory {
  private let dependencies: Dependencies
  private var random: any RandomNumberGenerator & Sendable

  init(random: any RandomNumberGenerator & Sendable, _ dependencies: Dependencies) {
    self.random = random
    self.dependencies = dependencies
  }

  /// A container's pair that is still down, with an open port or the socket for one.
  package struct PendingInterface {
    package let port: PortIndex
    fileprivate let container: any PreparedContainer
    fileprivate let mtu: Int
    /// Its hardware address.
    package let mac: MACAddress
    /// Nil for a veth.
    fileprivate var socket: MemifSocket?
    /// Nil unless it is a port of DPDK.
    fileprivate var device: DPDKDevice?
  }

  /// Makes a container's pair and opens its port while both ends are down, so that there is no
  /// moment at which the host would take the container's frames.
  ///
  /// Opening has both up for the moment of a self test, with a program that hands frames to it. The
  /// container's end waits here if Docker is to move it. A memif port only gets its socket, as a
  /// client would send at once, and a device of DPDK stays closed.
  mutating func prepare(
    _ request: AttachRequest.Validated, at port: PortIndex, mtu: Int,
    for endpoint: DockerEndpoint? = nil
  ) throws(ControlPlaneError) -> PendingInterface {
    let mac = request.mac ?? .randomStation(using: &random)
    var specification = AttachSpecification(
      namespacePath: request.namespace.networkNamespacePath, addresses: request.addresses,
      mtu: mtu, queueCount: dependencies.engine.workerCount,
      hostEnd: AttachmentListing.hostEndName(UInt32.random(in: .min ... .max, using: &random)))
    specification.mac = mac
    specification.vlan = request.vlan
    specification.gateway = request.gateway
    specification.bandwidth = request.bandwidth
    specification.isIsolated = request.isIsolated
    specification.hasMulticastRoute = request.hasMulticastRoute
    specification.keepsOffloads = dependencies.engine.kernelTable != nil
    specification.isConfigured = request.isConfigured
    if let interface = request.interface { specification.interfaceName = interface }
    if let endpoint { specification.hostEnd = endpoint.hostEnd }
    if let endpoint, request.interface == nil || request.vlan != nil {
      specification.isAwaited = true
      specification.interfaceName = endpoint.containerEnd
    }
    if let name = request.memif {
      (specification.memif, specification.queueCount) = (name, 1)
      return try prepare(specification, at: port, mac: mac, socket: name)
    }
    if request.dpdk != nil { (specification.isDPDK, specification.queueCount) = (true, 1) }
    let container: any PreparedContainer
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

  /// Gives a prepared pair up.
  func discard(_ preparation: PendingInterface) {
    if let socket = preparation.socket {
      socket.withdraw()
    } else {
      dependencies.closePort(preparation.port, keepsProgram: true)
    }
    preparation.container.discard()
  }

  /// Brings both ends up, or lets a client or a guest connect; what it may send is published.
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
