// SPDX-License-Identifier: Apache-2.0

import APICore
import DockerClient
import Inet

/// Looks up what the names in a container's labels mean to Docker. Works while containers start.
struct DockerNetworkFacts {
  private struct Network: Decodable {
    let Id: String
    let Driver: String
    let Options: [String: String]?
    let IPAM: JSONValue?
  }

  let engine: DockerClient
  let files: DockerFiles

  /// The interface that Docker creates for a bridge network, unless an option names another.
  static func bridge(ofNetwork identifier: String) -> String { "br-\(identifier.prefix(12))" }

  /// Returns the Linux bridge of each named Docker network, and skips networks of other drivers.
  func bridges(of networks: [String], timeout: Duration) async throws -> [String] {
    var found: [String] = []
    for name in networks {
      let network: Network? = try await engine.fetch("/networks/\(name)", timeout: timeout)
      guard let network, network.Driver == "bridge" else { continue }
      found.append(
        network.Options?["com.docker.network.bridge.name"] ?? Self.bridge(ofNetwork: network.Id))
    }
    return found
  }

  /// Returns what `host-gateway` stands for: by default, the addresses of the default bridge.
  func hostGateways(timeout: Duration) async throws -> [String] {
    let configured: [String] = ["host-gateway-ip", "host-gateway-ips"].flatMap(files.values)
    guard configured.isEmpty else { return configured }
    let bridge: Network? = try await engine.fetch("/networks/bridge", timeout: timeout)
    return (bridge?.IPAM?["Config"].elements ?? []).compactMap { pool in
      // After its first start, Docker omits a gateway that it has chosen itself.
      pool["Gateway"].string
        ?? IPv4Prefix(pool["Subnet"].string ?? "").map {
          IPv4Address(bits: $0.network.bits &+ 1).description
        }
    }
  }
}
