// SPDX-License-Identifier: Apache-2.0

import ContainerRuntimeAPI
import ControlPlane
import DNSAPI
import FoundationEssentials
import Inet

/// Keeps the resolver informed of Docker's default DNS servers and of whether containers outside
/// the overlay query it.
actor DockerDNSSettingsSync {
  private let control: ControlPlane
  /// The path of daemon.json.
  private let settings: String
  private let pidFile: String
  /// dockerd's last known arguments, kept while Docker is down, as its containers may still run.
  private var commandLine = DockerdCommandLine([])
  /// The short IDs of containers that reach Weft's resolver only through the host.
  private var resolverClients: Set<String> = []
  /// Docker's default DNS servers, from dockerd's `--dns` and daemon.json.
  private(set) var servers: [UnderlayAddress] = []
  /// Where Docker keeps the resolv.conf of its containers, among other data.
  private(set) var dataRoot: String = "/var/lib/docker"
  private var lastReported: (servers: [UnderlayAddress], isAskedOnHost: Bool) = ([], false)

  init(_ control: ControlPlane, settings: String, engineSocket: String) {
    self.control = control
    self.settings = settings
    pidFile = URL(filePath: engineSocket).deletingLastPathComponent().path + "/docker.pid"
  }

  /// Rereads dockerd's flags and daemon.json, keeping the previous values on failure.
  func readSettings() async {
    commandLine = DockerdCommandLine(pidFile: pidFile) ?? commandLine
    let path: String = commandLine.values(of: "--config-file").last ?? settings
    guard let file = try? JSONValue(file: path) else { return }
    dataRoot = commandLine.values(of: "--data-root").last ?? file["data-root"].string ?? dataRoot
    let texts: [String] =
      commandLine.values(of: "--dns") + file["dns"].elements.compactMap(\.string)
    servers = texts.flatMap { $0.split(separator: ",") }.compactMap { UnderlayAddress(String($0)) }
    await emit()
  }

  /// Records whether a container reaches the resolver through the host.
  func record(_ short: String, resolvesViaHost: Bool) async {
    if resolvesViaHost { resolverClients.insert(short) } else { resolverClients.remove(short) }
    await emit()
  }

  private func emit() async {
    let isDefault: Bool = servers.contains(UnderlayAddress(OverlayDNS.resolverAddress))
    let now = (servers, !resolverClients.isEmpty || isDefault)
    guard now != lastReported else { return }
    lastReported = now
    await control.recordDocker(servers: now.0, isAskedOnHost: now.1)
  }
}
