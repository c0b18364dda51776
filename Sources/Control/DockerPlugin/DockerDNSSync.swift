// SPDX-License-Identifier: Apache-2.0

import Inet
import Reports

/// Tells the resolver which name servers Docker has for all its containers, and whether some that
/// are not on the overlay ask at its address.
actor DockerDNSSync {
  private let service: any DockerService
  /// The path of daemon.json.
  private let settings: String
  /// Containers that name the resolver and may reach it only through the host, by short identifier.
  private var resolverClients: Set<String> = []
  private var servers: [IPv4Address] = []
  private var told: (servers: [IPv4Address], isAskedOnHost: Bool) = ([], false)

  init(_ service: any DockerService, settings: String) {
    self.service = service
    self.settings = settings
  }

  /// Reads Docker's settings; while they cannot be read, what they said before holds.
  func readSettings() async {
    guard let file = try? JSONValue(file: settings) else { return }
    servers = file["dns"].elements.compactMap { $0.string.flatMap { IPv4Address($0) } }
    await emit()
  }

  /// Notes whether a container asks through the host.
  func record(_ short: String, asksOnHost: Bool) async {
    if asksOnHost { resolverClients.insert(short) } else { resolverClients.remove(short) }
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
