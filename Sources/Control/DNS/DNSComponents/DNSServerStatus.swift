// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import DNS
internal import HostNetwork
internal import Inet
internal import Logging
internal import NameServer

/// The DNS server's state and errors, accumulated from its events.
struct DNSServerStatus {
  private var listenFailure: [IPv4Address: String] = [:]
  /// The current problem with `resolv.conf`, if any.
  private var resolverFile: String?
  private var upstreamFailure: String?
  /// The error that kept the server from starting, if any.
  private var start: String?

  /// The sorted listening addresses.
  private(set) var addresses: [IPv4Address] = []
  /// The upstream servers. Empty until the first query is forwarded.
  private(set) var servers: [UpstreamServerAddress] = []

  /// Discards the state of listening addresses that are not in `wanted`.
  mutating func expect(_ wanted: Set<IPv4Address>) {
    addresses.removeAll { !wanted.contains($0) }
    listenFailure = listenFailure.filter {
      wanted.contains($0.key) || $0.key == HostRules.resolverBackend.address
    }
  }

  mutating func recordFailure(_ problem: String) { start = problem }

  mutating func record(_ note: NameServerEvent, _ logger: Logger) {
    switch note {
    case .listening(let local):
      listenFailure[local.address] = nil
      guard local != HostRules.resolverBackend else { return }
      if !addresses.contains(local.address) { addresses.append(local.address) }
      addresses.sort { $0.bits < $1.bits }
    case .listenFailure(let local, _): listenFailure[local.address] = note.description
    case .servers(let servers):
      self.servers = servers
      (resolverFile, upstreamFailure) = (servers.isEmpty ? note.description : nil, nil)
    case .resolverFile: resolverFile = note.description
    case .upstreamFailure: upstreamFailure = note.description
    // The server tracks exhausted quotas itself.
    case .usedUp: break
    }
    logger.log(level: note.isProblem ? .warning : .info, "names", metadata: ["what": "\(note)"])
  }

  var problems: [Problem] {
    let failures: [String] = listenFailure.sorted { $0.key.bits < $1.key.bits }.map(\.value)
    return Problem.present([.dnsNotListening: start]) + failures.coded(.dnsNotListening)
      + Problem.present([.dnsResolverFile: resolverFile, .dnsUpstreamFailed: upstreamFailure])
  }
}
