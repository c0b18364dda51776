// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerRuntimeAPI
package import DockerClient
import Inet

/// The Docker network through which proxy-created containers join the overlay. It has no subnet:
/// the requested addresses are in each endpoint's options (`DockerProxyEndpointOptions`).
package struct ProxyNetwork: Sendable {
  /// The label that caches Docker's data directory, because `/info` is slow.
  private static let rootLabel: String = "weft.data-root"
  private static let path: String = "/networks/\(DockerProxyEndpointOptions.network)"

  private let docker: DockerClient
  private let driver: String

  package init(_ docker: DockerClient, driver: String) {
    self.docker = docker
    self.driver = driver
  }

  /// Returns Docker's data directory; nil if the network does not exist.
  func dataRoot() throws(DockerError) -> String? {
    guard let network = try docker.network(DockerProxyEndpointOptions.network) else { return nil }
    guard let root = network.Labels?[Self.rootLabel] else {
      throw DockerError(
        409, "the proxy needs the name \(DockerProxyEndpointOptions.network): remove that network")
    }
    return root
  }

  /// Whether Docker runs with `userns-remap`, which appends `UID.GID` to the data directory.
  func remapsUsers() throws(DockerError) -> Bool {
    var root: String? = try dataRoot()
    if root == nil { root = try currentDataRoot() }
    let numbers: [Substring] = root?.split(separator: "/").last?.split(separator: ".") ?? []
    return numbers.count == 2 && numbers.allSatisfy { UInt32($0) != nil }
  }

  private func currentDataRoot() throws(DockerError) -> String {
    let info: JSONValue? = try docker.get("/info")
    return info?["DockerRootDir"].string ?? "/var/lib/docker"
  }

  /// Creates the network and returns Docker's data directory.
  func create() throws(DockerError) -> String {
    let root: String = try currentDataRoot()
    let network: JSONValue = .object([
      "Name": .text(DockerProxyEndpointOptions.network), "CheckDuplicate": .flag(true),
      "Driver": .text(driver),
      "IPAM": .object(["Driver": .text("null")]), "EnableIPv6": .flag(false),
      "Options": .object([DockerProxyEndpointOptions.networkOption: .text("true")]),
      "Labels": .object([Self.rootLabel: .text(root)]),
    ])
    do { _ = try docker.send("POST", "/networks/create", network) } catch {
      // Do not forward a 404: clients would treat it as a missing image and pull.
      throw DockerError(
        500,
        "Docker cannot create the network \(DockerProxyEndpointOptions.network): \(error.message)")
    }
    return root
  }

  /// Connects a container to the network, so that Docker calls the driver at each start.
  func connect(_ container: String, options: [String: String]) throws(DockerError) {
    let endpoint: JSONValue = .object(["DriverOpts": .object(options.mapValues { .text($0) })])
    let order: JSONValue = .object(["Container": .text(container), "EndpointConfig": endpoint])
    do { _ = try docker.send("POST", "\(Self.path)/connect", order) } catch {
      throw DockerError(
        500, "the container cannot join \(DockerProxyEndpointOptions.network): \(error.message)")
    }
  }

  /// Recreates the network and reconnects stopped containers, for example after `docker network
  /// prune`, which considers only running ones.
  package func restore(for containers: [String]) throws(DockerError) {
    if try dataRoot() == nil { _ = try create() }
    for container in containers {
      let facts: JSONValue? = try docker.get("/containers/\(container)/json")
      guard facts?["State"]["Running"] == .flag(false),
        case .object(let options)? =
          facts?["NetworkSettings"]["Networks"][DockerProxyEndpointOptions.network]["DriverOpts"]
      else { continue }
      // Replaces the endpoint that refers to the old network.
      try connect(container, options: options.compactMapValues(\.string))
    }
  }
}

extension DockerClient {
  /// The fields of `docker network inspect` that the proxy uses.
  struct Network: Decodable {
    let Name: String?
    let Driver: String
    let Options: [String: String]?
    let Labels: [String: String]?
    let IPAM: JSONValue?

    var subnets: [IPv4Prefix] { IPAM?.subnets ?? [] }
  }

  func network(_ name: String) throws(DockerError) -> Network? { try settings(ofNetwork: name) }
}

extension JSONValue {
  /// The IPv4 subnets in a network's `IPAM` object.
  var subnets: [IPv4Prefix] {
    self[anyCase: "Config"].elements.compactMap { IPv4Prefix($0[anyCase: "Subnet"].string ?? "") }
  }
}
