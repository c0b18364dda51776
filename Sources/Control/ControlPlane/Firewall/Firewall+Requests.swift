// SPDX-License-Identifier: Apache-2.0

internal import Reports

// What requests about exports and imports ask of them.
extension Firewall {
  /// The names of all imports, in order.
  var importNames: [String] {
    services.map(\.service).filter { $0.direction == .import }.map(\.name)
  }

  /// The service of a name.
  func service(called name: String) throws(ControlPlaneError) -> ServiceReport {
    guard let report = services.first(where: { $0.service.name == name }) else {
      throw .noService(name)
    }
    return report
  }

  /// Throws if the rules do not hold, and so the service of this name does not work.
  func checkWorks(for name: String) throws(ControlPlaneError) {
    guard let failure else { return }
    throw .noFirewall("\(failure). The service is kept until `weft service rm \(name)`")
  }

  /// Throws if an export or import has the name or a port of a service of all hosts.
  func checkRoom(for service: BalancedService) throws(ControlPlaneError) {
    for other in services where service.collides(with: other.service) {
      throw .serviceInTheWay("the service \(other.service.name) of this host has that name or port")
    }
  }
}
