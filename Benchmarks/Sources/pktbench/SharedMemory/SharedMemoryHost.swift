// SPDX-License-Identifier: Apache-2.0

import APICore
import ForwardingAPI
import Foundation
import HostAPI
import HostNetwork
import MeshAPI
import StatusAPI
import Workloads

/// A `weftd` process in its own namespace, with shared-memory ports and underlay.
struct SharedMemoryHost {
  /// A MAC address and an IP address.
  typealias AddressPair = (mac: String, address: String)

  /// A container's port.
  struct Port {
    /// Also the socket's file name.
    var name: String
    var end: AddressPair
    var kind: SharedMemoryPortKind = .memif
  }

  /// The daemon's executable and configuration.
  struct Layout {
    var program: String
    var core: Int
    var underlay: AddressPair
    var underlayKind: SharedMemoryPortKind = .memif
    /// The other host.
    var nextHop: AddressPair
    var ports: [Port]
    var mesh: Mesh = .absent
  }

  /// The mesh configuration. Without encryption, the remote host is a static `[[vtep]]`.
  enum Mesh: Equatable {
    case absent
    /// A mesh without peers, since policies require a mesh.
    case alone
    case encrypted(dials: Bool)
  }

  let process: LabProcess
  private let layout: Layout
  private let netns: LabNamespace
  private let directory: String
  private let run: ScenarioRun

  private static let tap: String = "wire0"

  /// Starts the daemon and waits until all its ports are open.
  init(_ layout: Layout, on bench: SharedMemoryTestbedConfig) throws {
    let directory: String = try bench.run.makeDirectory()
    let netns = try LabNamespace("weftd")
    _ = try netns.configure { (netlink) throws(HostNetworkError) in
      try netlink.change(try netlink.index(of: "lo"), .up)
      guard layout.underlay.address.contains(":") else {
        return try Sysctl("net/ipv6/conf/default/disable_ipv6").set("1")
      }
      // Minimise the host's own IPv6 traffic, which the sink would count as corrupt frames.
      _ = try Sysctl("net/ipv6/conf/default/addr_gen_mode").set("1")
      _ = try Sysctl("net/ipv6/conf/default/router_solicitations").set("0")
      return try Sysctl("net/ipv6/conf/default/mldv2_unsolicited_report_interval").set("1")
    }
    _ = FileManager.default.createFile(
      atPath: directory + "/password", contents: Data("this one is not secret at all".utf8),
      attributes: [.posixPermissions: 0o600])
    let file: String = directory + "/weft.toml"
    try Data(Self.text(of: layout, in: directory).utf8).write(to: URL(filePath: file))
    process = try bench.start("weftd", [layout.program, "--config", file], in: netns)
    (self.layout, self.netns, self.directory, run) = (layout, netns, directory, bench.run)
    let wanted: [SharedMemoryPortKind] = [layout.underlayKind] + layout.ports.map { $0.kind }
    try process.wait(until: "opens its ports", seconds: 30 + layout.ports.count / 2, in: run) {
      guard FileManager.default.fileExists(atPath: directory + "/weft.sock") else { return false }
      let modes: [SharedMemoryPortKind] = try status().ports.compactMap {
        .init(rawValue: $0.mode.rawValue)
      }
      return SharedMemoryPortKind.allCases.allSatisfy { kind in
        modes.count { $0 == kind } == wanted.count { $0 == kind }
      }
    }
    let next: AddressPair = layout.nextHop
    try netns.run("ip neighbour replace \(next.address) lladdr \(next.mac) dev \(Self.tap)")
  }

  private static func text(of layout: Layout, in directory: String) -> String {
    func device(_ name: String, _ kind: SharedMemoryPortKind, number: Int) -> String {
      let socket = SharedMemoryServerSocket(path: "\(directory)/\(name)", kind: kind)
      return "\(kind.rawValue) = '\(kind == .memif ? socket.path : socket.server(number))'"
    }
    var lines: [String] = [
      """
      [underlay]
      mode = "\(layout.underlayKind.rawValue)"
      \(device("underlay", layout.underlayKind, number: 0))
      interface = "\(tap)"
      address = "\(layout.underlay.address)/24"
      mac = "\(layout.underlay.mac)"
      [workers]
      cores = [\(layout.core)]
      [api]
      socket = "\(directory)/weft.sock"
      [isolation]
      attachments = "all"
      subnets = ["10.32.0.0/12"]
      """
    ]
    if layout.mesh != .absent {
      lines += ["[ipam]", "range = ''", "[mesh]", "name = '\(layout.underlay.mac)'"]
    }
    if case .encrypted(let dials) = layout.mesh {
      lines.append("password_file = '\(directory)/password'")
      if dials { lines.append("peers = ['\(layout.nextHop.address)']") }
    } else {
      lines += [
        "[[vtep]]", "address = '\(layout.nextHop.address)'", "vni = \(LoadProcess.network)",
      ]
    }
    lines += layout.ports.enumerated().map { number, port in
      """
      [[port]]
      name = "\(port.name)"
      \(device(port.name, port.kind, number: number + 1))
      address = "\(port.end.address)/12"
      mac = "\(port.end.mac)"
      """
    }
    return lines.joined(separator: "\n") + "\n"
  }

  /// The socket of a port, or of the "underlay".
  func socket(_ name: String) -> SharedMemoryServerSocket {
    let kind: SharedMemoryPortKind? = layout.ports.first { $0.name == name }?.kind
    return SharedMemoryServerSocket(path: "\(directory)/\(name)", kind: kind ?? layout.underlayKind)
  }

  func status() throws -> StatusReport { try query(["status"]) }

  /// Whether an ESP connection to the other host is established.
  func hasESP() throws -> Bool {
    let connections: [ConnectionReport] = try query(["status", "connections"])
    return connections.contains { $0.state == .established && $0.security?.packets == .esp }
  }

  /// Whether every port is isolated and has a connected client.
  func arePortsReady() throws -> Bool {
    let attachments: [AttachmentReport] = try query(["ps"])
    return attachments.count {
      $0.isolated == true && ($0.memif?.connected ?? $0.dpdk?.connected) == true
    }
      == layout.ports.count
  }

  /// Applies a policy that allows only the test traffic, on both ingress and egress.
  func applyPolicy() throws {
    let ends: String = "[{ipBlock: {cidr: 10.32.0.0/12}}]"
    let policy: String = """
      apiVersion: networking.k8s.io/v1
      kind: NetworkPolicy
      metadata: {name: load}
      spec:
        podSelector: {}
        policyTypes: [Ingress, Egress]
        ingress:
          - from: \(ends)
            ports: [{protocol: UDP, port: 9}]
        egress:
          - to: \(ends)
            ports: [{protocol: UDP, port: 9}]

      """
    try Data(policy.utf8).write(to: URL(filePath: directory + "/policy.yaml"))
    _ = try weft(["policy", "apply", directory + "/policy.yaml"])
  }

  private func weft(_ words: [String]) throws -> String {
    try netns.output(
      of: [DaemonPair.path(of: "weft")] + words + ["--socket", directory + "/weft.sock"])
  }

  private func query<Answer: Decodable>(_ words: [String]) throws -> Answer {
    try JSONCoding.decode(Answer.self, from: Data(try weft(words + ["--json"]).utf8))
  }
}
