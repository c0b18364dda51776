// SPDX-License-Identifier: Apache-2.0

import APIClient
import DockerProxy
import FoundationEssentials
import HostAPI
import Inet
import MeshAPI
import StatusAPI

/// Prints the daemon's state and the next steps after a launch.
struct LaunchSummary {
  let file: GeneratedConfigFile
  let service: DaemonLauncher

  /// The flags that other hosts must also use, by configuration key.
  private static let shared: KeyValuePairs<String, String> = [
    "mesh.port": "--port ", "mesh.trusted_subnets": "--trusted-subnets ", "overlay.mtu": "--mtu ",
    "ipam.range": "--ipalloc-range ", "ipam.default_subnet": "--ipalloc-default-subnet ",
    "ipam.host_count": "--ipalloc-init consensus=", "ipam.seed": "--ipalloc-init seed=",
    "ipam.ipv6_prefix": "--ipv6-prefix ", "dns.domain": "--dns-domain ",
  ]

  private var isEncrypted: Bool { !file.texts(of: "mesh.password_file").isEmpty }

  func show() throws {
    let status: StatusReport
    do { status = try service.client.call(API.status) } catch { throw ErrorReporter.exit(error) }
    let encryption: String = status.mesh.map(TextReport.encryption(of:)) ?? "not encrypted"
    let way = status.underlay.interface.map { "on \($0)" } ?? "through the kernel's sockets"
    print(
      "Weft \(status.version) is running \(way), \(encryption).")
    print("Log: \(service.logLocation)")
    for problem in status.problems { print("Problem: \(TextTable.printable(problem))") }
    showSecurity(of: status.mesh)
    if file.socketPath != LaunchOptions.variable("WEFT_SOCKET") ?? APIClient.defaultSocketPath {
      print("For other commands, set WEFT_SOCKET=\(file.socketPath).")
    }
    if let docker = file.proxySettings?.engineSocket, FileManager.default.fileExists(atPath: docker)
    {
      print("To put 'docker run' containers on the overlay: eval $(weft env)")
    }
    guard status.mesh != nil, !RangeOverlapWarning.warn(of: status.allocation) else { return }
    let membership: MembershipReport? = status.mesh?.membership
    if !file.peers.isEmpty || membership.map({ $0.members != 1 }) == true { showConnections() }
    guard membership == nil else { return }
    print("\nTo join from the next host\(isEncrypted ? ", with the same password in FILE" : ""):")
    print("    \(joining(status))")
  }

  /// The status omits the warnings, because the metrics port serves the status to any client.
  private func showSecurity(of mesh: MeshSummaryReport?) {
    guard mesh?.membership == nil else {
      if let step = mesh?.membership?.migration { print("To do: \(TextTable.printable(step)).") }
      return
    }
    let findings: [HostCheckResult]? = try? DaemonTasks.checkMeshSecurity.run(
      GeneratedConfigFile.path)
    for finding in findings ?? [] { print("Warning: \(finding.sentence).") }
  }

  /// Waits up to 3 s for a connection, so that a wrong password or address is reported immediately.
  private func showConnections() {
    var connections: [ConnectionReport] = []
    _ = DaemonLauncher.wait(seconds: 3) {
      connections = (try? service.client.call(API.listConnections)) ?? []
      return connections.contains { $0.state == .established }
        || (!connections.isEmpty && connections.allSatisfy { !$0.problem.isEmpty })
    }
    let names = connections.filter { $0.state == .established }.compactMap { $0.peer?.nickname }
    guard names.isEmpty else {
      return print("Connected with \(TextTable.printable(names.joined(separator: ", "))).")
    }
    print("No peer is connected yet. weftd keeps trying; see 'weft status connections'.")
    for connection in connections where !connection.problem.isEmpty {
      print("  " + TextTable.printable("\(connection.address ?? "a peer"): \(connection.problem)"))
    }
  }

  private func joining(_ status: StatusReport) -> String {
    var words = ["weft launch"] + (isEncrypted ? ["--password-file FILE"] : [])
    for (key, flag) in Self.shared where !file.texts(of: key).isEmpty {
      let value = file.texts(of: key).joined(separator: ",")
      words.append(flag + (value.isEmpty ? "''" : value))
    }
    return (words + [Self.ownAddress(status, file: file)]).joined(separator: " ")
  }

  /// The address or, failing that, the name by which other hosts probably reach this host.
  static func ownAddress(_ status: StatusReport, file: GeneratedConfigFile) -> String {
    var addresses: [UnderlayAddress] = status.underlay.routedAddresses ?? []
    addresses += status.underlay.addresses.map { UnderlayAddress($0.address) }
    addresses += (status.underlay.ipv6Addresses ?? []).map(\.address)
    let own: [String] =
      file.texts(of: "mesh.listen")
      + addresses.sorted { !$0.isAuxiliary && $1.isAuxiliary }.map(\.description)
    return own.first { $0 != "0.0.0.0" && $0 != "::" } ?? status.hostName
  }
}
