// SPDX-License-Identifier: Apache-2.0

internal import Reports
internal import Forwarding
internal import HostNetwork
internal import Inet

/// Makes containers' interfaces, each with an open port before anything can pass.
struct ContainerMaker {
  private let surroundings: Surroundings
  private var random: any RandomNumberGenerator & Sendable

  init(random: any RandomNumberGenerator & Sendable, _ surroundings: Surroundings) {
    self.random = random
    self.surroundings = surroundings
  }

  /// A container's pair that has an open port and is still down.
  struct Preparation {
    let port: PortIndex
    fileprivate let container: any PreparedContainer
    fileprivate let mtu: Int
    /// Its hardware address.
    let mac: MACAddress
  }

  /// Makes a container's pair and opens its port while both ends are down, so that there is no
  /// moment at which the host would take the container's frames.
  ///
  /// Opening has both up for the moment of a self test, with a program that hands frames to it. The
  /// container's end waits here if Docker is to move it.
  mutating func prepare(
    _ request: AttachRequest.Validated, at port: PortIndex, mtu: Int,
    for endpoint: DockerEndpoint? = nil
  ) throws(ControlPlaneError) -> Preparation {
    let mac = request.mac ?? .randomStation(using: &random)
    var specification = AttachSpecification(
      namespacePath: request.namespace.networkNamespacePath, addresses: request.addresses,
      mtu: mtu, queueCount: surroundings.engine.workerCount,
      hostEnd: AttachmentListing.hostEndName(UInt32.random(in: .min ... .max, using: &random)))
    specification.mac = mac
    specification.vlan = request.vlan
    specification.gateway = request.gateway
    specification.isIsolated = request.isIsolated
    specification.hasMulticastRoute = request.hasMulticastRoute
    specification.keepsOffloads = surroundings.engine.kernelTable != nil
    if let interface = request.interface { specification.interfaceName = interface }
    if let endpoint {
      specification.isAwaited = true
      specification.hostEnd = endpoint.hostEnd
      specification.interfaceName = endpoint.containerEnd
    }
    let container: any PreparedContainer
    do { container = try surroundings.host.prepare(specification) } catch { throw .host(error) }
    do throws(ControlPlaneError) {
      let sender: TestFrameSender?
      do { sender = try container.testFrameSender() } catch { throw .host(error) }
      let cookie = UInt64.random(in: .min ... .max, using: &random)
      try surroundings.openPort(
        port, on: container.hostEnd,
        choosingModeBy: sender.map { .tested($0, cookie: cookie) } ?? .driver, vlan: request.vlan)
    } catch {
      container.discard()
      throw error
    }
    return Preparation(port: port, container: container, mtu: mtu, mac: mac)
  }

  /// Gives a prepared pair up.
  func discard(_ preparation: Preparation) {
    surroundings.closePort(preparation.port, keepsProgram: true)
    preparation.container.discard()
  }

  /// Brings both ends up.
  func finish(_ preparation: Preparation) throws(ControlPlaneError) -> Attachment {
    let interface: ContainerInterface
    do {
      interface = try preparation.container.finish()
    } catch {
      surroundings.closePort(preparation.port, keepsProgram: true)
      throw .host(error)
    }
    var attachment = Attachment(interface, at: preparation.port)
    attachment.isOpen = true
    attachment.mtu = preparation.mtu
    attachment.servedMTU = preparation.mtu
    return attachment
  }
}
