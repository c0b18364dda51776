// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerRuntimeAPI
import DockerClient
import FoundationEssentials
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
  /// The path of daemon.json.
  let settings: String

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
    let configured: [String] = values(of: "host-gateway-ip") + values(of: "host-gateway-ips")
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

  /// Reads `extra_hosts` from Docker's files, because a start blocks the container's inspection.
  /// Returns nil if the file is not found.
  func extraHosts(ofStarting identifier: String) -> [String]? {
    let root: String = values(of: "data-root").first ?? "/var/lib/docker"
    // With userns-remap, Docker uses a subdirectory called UID.GID.
    let remapped: [String] = ((try? FileManager.default.contentsOfDirectory(atPath: root)) ?? [])
      .filter { $0.allSatisfy { $0.isNumber || $0 == "." } }
    for directory in ["."] + remapped {
      let path: String = "\(root)/\(directory)/containers/\(identifier)/hostconfig.json"
      guard let file = try? JSONValue(file: path), file != .object([:]) else { continue }
      return file["ExtraHosts"].elements.compactMap(\.string)
    }
    return nil
  }

  /// Returns the values of an option of dockerd, from its arguments and its configuration file.
  private func values(of option: String) -> [String] {
    let directory: String = URL(filePath: engine.socketPath).deletingLastPathComponent().path
    let arguments = DockerdCommandLine(pidFile: "\(directory)/docker.pid")
    let path: String = arguments?.values(of: "--config-file").last ?? settings
    let value: JSONValue = (try? JSONValue(file: path))?[option] ?? .null
    return (arguments?.values(of: "--\(option)") ?? [])
      + ([value] + value.elements).compactMap(\.string)
  }
}
