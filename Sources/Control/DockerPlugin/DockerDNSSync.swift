// SPDX-License-Identifier: Apache-2.0

import Inet
import Reports

/// Keeps the resolver informed of Docker's default DNS servers and of whether containers outside
/// the overlay query it.
actor DockerDNSSync {
  private let service: any DockerService
  /// The path of daemon.json.
  private let settings: String
  /// The short IDs of containers that reach Weft's resolver only through the host.
  private var resolverClients: Set<String> = []
  private var servers: [IPv4Address] = []
  private var told: (servers: [IPv4Address], isAskedOnHost: Bool) = ([], false)

  init(_ service: any DockerService, settings: String) {
    self.service = service
    self.settings = settings
  }

  /// Rereads daemon.json, keeping the previous values on failure.
  func readSettings() async {
    guard let file = try? JSONValue(file: settings) else { return }
    servers = file["dns"].elements.compactMap { $0.string.flatMap { IPv4Address($0) } }
    await emit()
  }

  /// Records whether a container reaches the resolver through the host.
  func record(_ short: String, resolvesViaHost: Bool) async {
    if resolvesViaHost { resolverClients.insert(short) } else { resolverClients.remove(short) }
    await emit()
  }

  private func emit() async {
    let now = (
      servers, !resolverClients.isEmpty || servers.contains(DNSStatusReport.resolverAddress)
    )
    guard now != told else { return }
    told = now
    await service.recordDocker(servers: now.0, isAskedOnHost: now.1)
  }
}
