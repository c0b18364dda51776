// SPDX-License-Identifier: Apache-2.0

import APICore
import DockerClient
import Inet

extension DockerClient {
  /// Creates `docker_gwbridge` outside `subnet`, unless that bridge exists.
  ///
  /// Docker creates the bridge for the first container of an overlay, in the first free subnet of
  /// its address pools, and does not regard the subnets of other IPAM drivers as taken. A network
  /// without a host address therefore holds `subnet` in Docker's own IPAM meanwhile.
  func createGatewayBridge(outside subnet: IPv4Prefix) throws(DockerError) {
    let name: String = "docker_gwbridge"
    guard try network(name) == nil else { return }
    let placeholder: String = "weft-reserved-\(subnet.subnet)".replacing("/", with: "-")
    // Docker refuses if one of its bridges overlaps the subnet, which weftd then reports.
    guard (try? createBridge(placeholder, ["inhibit_ipv4": "true"], in: subnet)) != nil else {
      return
    }
    defer { _ = try? send("DELETE", "/networks/\(placeholder)") }
    do {
      try createBridge(name, ["name": name, "enable_icc": "false", "enable_ip_masquerade": "true"])
    } catch {
      // A container's start may have created the bridge at the same time.
      guard try network(name) == nil else { return }
      throw DockerError(500, "Docker cannot create the network \(name): \(error.message)")
    }
  }

  private func createBridge(
    _ name: String, _ options: [String: String], in subnet: IPv4Prefix? = nil
  ) throws(DockerError) {
    var network: JSONValue = .object(["Name": .text(name), "CheckDuplicate": .flag(true)])
    network["EnableIPv6"] = .flag(false)
    for (key, value) in options {
      network["Options"]["com.docker.network.bridge.\(key)"] = .text(value)
    }
    if let subnet { network["IPAM"]["Config"] = .list([.object(["Subnet": .text("\(subnet)")])]) }
    _ = try send("POST", "/networks/create", network)
  }
}
