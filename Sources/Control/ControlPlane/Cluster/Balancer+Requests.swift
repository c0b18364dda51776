// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Reports

// What requests about the services of all hosts may ask for.
extension Balancer {
  /// The service of a name.
  func service(called name: String) throws(ControlPlaneError) -> BalancedServiceReport {
    guard let found = reports.first(where: { $0.service.name == name }) else {
      throw .noService(name)
    }
    return found
  }

  /// Throws if another service has the address or a published port of this one, or there is no
  /// room.
  func check(_ service: BalancedService) throws(ControlPlaneError) {
    try checkEntries(of: service)
    for other in reports.map(\.service) where other.name != service.name {
      if let address = service.prefix?.address, address == other.prefix?.address {
        throw .serviceInTheWay("the service \(other.name) has \(address); give another address")
      }
      for one in service.publish where other.publish.contains(where: one.collides) {
        throw .serviceInTheWay("the service \(other.name) has port \(one.port); give another one")
      }
    }
  }

  /// Throws if a service has the name or the port of an export or import.
  func checkRoom(for service: ServiceRequest) throws(ControlPlaneError) {
    for other in reports.map(\.service) where other.collides(with: service) {
      throw .serviceInTheWay("the service \(other.name) of all hosts has that name or port")
    }
  }

  /// Throws if a service has published one of the ports that a container is to have.
  func checkRoom(for bindings: [PortBinding]) throws(ControlPlaneError) {
    for other in reports.map(\.service) {
      for one in other.publish {
        let taken = PortBinding(
          hostPort: one.port, port: one.port, transport: one.isUDP ? .udp : .tcp)
        guard bindings.contains(where: taken.overlaps) else { continue }
        throw .serviceInTheWay("the service \(other.name) has port \(one.port); give another one")
      }
    }
  }

  /// What is to take the place of the service of this name, whose address stays.
  ///
  /// Throws if it wants another address or, unless it `mayDiffer`, anything else.
  func replacement(
    _ service: BalancedService, mayDiffer: Bool
  ) throws(ControlPlaneError) -> BalancedService {
    let known: BalancedService = try self.service(called: service.name).service
    var next: BalancedService = service
    let fits: Bool = known.prefix.map { service.address.means($0, defaultSubnet: nil) } == true
    if fits || service.address == .defaultSubnet { next.address = known.address }
    guard next.address == known.address, mayDiffer || next == known else {
      throw .serviceInTheWay(
        "there is a service \(known.name); `weft service update` changes all but its address")
    }
    return next
  }
}

extension BalancedService {
  /// Whether it has the name or the port of an export or import.
  func collides(with other: ServiceRequest) -> Bool {
    name == other.name
      || publish.contains { $0.port == other.port && $0.isUDP == (other.transport == .udp) }
  }
}
