// SPDX-License-Identifier: Apache-2.0

import Reports

/// The network of Docker's by which the proxy's containers are on the overlay.
///
/// It has no subnet: what a container wants is in the options of its endpoint (`ProxyEndpoint`).
package struct ProxyNetwork: Sendable {
  /// The label with the folder of Docker's data, for which Docker takes long to answer.
  private static let rootLabel: String = "weft.data-root"
  private static let path: String = "/networks/\(ProxyEndpoint.network)"

  private let docker: DockerClient
  private let driver: String

  /// That of a Docker which calls weftd's driver so.
  package init(_ docker: DockerClient, driver: String) {
    self.docker = docker
    self.driver = driver
  }

  /// The folder of Docker's data; nil if the network is not there.
  func dataRoot() throws(ProxyError) -> String? {
    guard let network = try docker.network(ProxyEndpoint.network) else { return nil }
    guard let root = network.Labels?[Self.rootLabel] else {
      throw ProxyError(
        409, "the proxy needs the name \(ProxyEndpoint.network): remove that network")
    }
    return root
  }

  /// Makes the network, and gives the folder of Docker's data.
  func create() throws(ProxyError) -> String {
    let facts: JSONValue? = try docker.get("/info")
    let root: String = facts?["DockerRootDir"].string ?? "/var/lib/docker"
    let network: JSONValue = .object([
      "Name": .text(ProxyEndpoint.network), "CheckDuplicate": .flag(true), "Driver": .text(driver),
      "IPAM": .object(["Driver": .text("null")]), "EnableIPv6": .flag(false),
      "Options": .object([ProxyEndpoint.networkOption: .text("true")]),
      "Labels": .object([Self.rootLabel: .text(root)]),
    ])
    do { _ = try docker.send("POST", "/networks/create", network) } catch {
      // Clients take 404 for a missing image, and would pull it.
      throw ProxyError(
        500, "Docker cannot create the network \(ProxyEndpoint.network): \(error.message)")
    }
    return root
  }

  /// Has Docker ask the driver at each start of a container.
  func connect(_ container: String, options: [String: String]) throws(ProxyError) {
    let endpoint: JSONValue = .object(["DriverOpts": .object(options.mapValues { .text($0) })])
    let order: JSONValue = .object(["Container": .text(container), "EndpointConfig": endpoint])
    do { _ = try docker.send("POST", "\(Self.path)/connect", order) } catch {
      throw ProxyError(500, "the container cannot join \(ProxyEndpoint.network): \(error.message)")
    }
  }

  /// Makes the network again for containers that could not start without it, as after
  /// `docker network prune`, which sees only those that run.
  package func restore(for containers: [String]) throws(ProxyError) {
    if try dataRoot() == nil { _ = try create() }
    for container in containers {
      let facts: JSONValue? = try docker.get("/containers/\(container)/json")
      guard facts?["State"]["Running"] == .flag(false),
        case .object(let options)? =
          facts?["NetworkSettings"]["Networks"][ProxyEndpoint.network]["DriverOpts"]
      else { continue }
      // That takes the place of the endpoint which names the old network.
      try connect(container, options: options.compactMapValues(\.string))
    }
  }
}
