// SPDX-License-Identifier: Apache-2.0

import Inet

/// Who may reach whom, according to the manual. Shares no code with the policy compiler.
struct ReachabilityModel {
  struct Container {
    let number: Int
    let host: Int
    let address: IPv4Address
    let isIsolated: Bool
    var app: String
    /// The entries of `weft.allow` and `weft.egress`; nil without the label.
    var allow: [LabelEntry]?
    var egress: [LabelEntry]?

    /// All subnets are /24.
    func isInSubnet(of other: IPv4Address) -> Bool { address.bits >> 8 == other.bits >> 8 }
  }

  /// A name means only the containers of the same subnet. Nil matches everything.
  struct LabelEntry {
    let name: Int?
    let port: UInt16?
  }

  enum Selector {
    case all
    case app(String)
    case name(Int)
    /// An `ipBlock` for the subnet of an address, except that address.
    case neighbours(of: IPv4Address)
    case anyIPv6

    func matches(_ container: Container, isIPv6: Bool) -> Bool {
      switch self {
      case .all: true
      case .app(let app): container.app == app
      case .name(let number): container.number == number
      case .neighbours(let address):
        !isIPv6 && container.isInSubnet(of: address) && container.address != address
      case .anyIPv6: isIPv6
      }
    }
  }

  /// A policy with one rule. No peers or no port match everything.
  struct Policy {
    let isIngress: Bool
    let subject: Selector
    let peers: [Selector]
    let port: UInt16?
  }

  struct Service {
    let address: IPv4Address
    let app: String
  }

  /// A UDP exchange, and its expected outcome.
  struct Probe {
    let client: Container
    let address: IPv4Address
    let port: UInt16
    let isIPv6: Bool
    /// The addressed container; nil for a service.
    let target: Int?
    /// The only containers at which the request may arrive.
    let servers: [Int]
    let mustBeAnswered: Bool
    /// The verdict of `weft policy test`; nil for a service without a reachable replica.
    let isAdmitted: Bool?
  }

  static let ports: [UInt16] = [replicaPort, 81]
  static let replicaPort: UInt16 = 80
  static let servicePort: UInt16 = 8080

  let hasIPv6: Bool
  var containers: [Container] = []
  var policies: [String: Policy] = [:]
  var services: [Service] = []

  var probes: [Probe] {
    var probes: [Probe] = []
    for isIPv6 in hasIPv6 ? [false, true] : [false] {
      for client in containers {
        for server in containers where server.number != client.number {
          probes += Self.ports.map { probe(from: client, to: server, port: $0, isIPv6: isIPv6) }
        }
        for service in services where client.isInSubnet(of: service.address) {
          probes += repeatElement(probe(from: client, to: service, isIPv6: isIPv6), count: 3)
        }
      }
    }
    return probes
  }

  private func probe(
    from client: Container, to server: Container, port: UInt16, isIPv6: Bool
  ) -> Probe {
    let isAdmitted = admits(client, server, port: port, isIPv6: isIPv6)
    let isSameSubnet = client.isInSubnet(of: server.address)
    let arrives = isAdmitted && (isSameSubnet || !server.isIsolated)
    return Probe(
      client: client, address: server.address, port: port, isIPv6: isIPv6, target: server.number,
      servers: arrives ? [server.number] : [],
      mustBeAnswered: arrives && (isSameSubnet || !client.isIsolated), isAdmitted: isAdmitted)
  }

  private func probe(from client: Container, to service: Service, isIPv6: Bool) -> Probe {
    let replicas = containers.filter { $0.app == service.app && $0.isInSubnet(of: service.address) }
    let admitted = replicas.filter { admits(client, $0, port: Self.replicaPort, isIPv6: isIPv6) }
    let isAdmitted = replicas.isEmpty ? nil : admitted.count == replicas.count
    return Probe(
      client: client, address: service.address, port: Self.servicePort, isIPv6: isIPv6, target: nil,
      servers: admitted.map(\.number), mustBeAnswered: isAdmitted == true, isAdmitted: isAdmitted)
  }

  private func admits(
    _ client: Container, _ server: Container, port: UInt16, isIPv6: Bool
  ) -> Bool {
    func end(_ container: Container, admits peer: Container, isIngress: Bool) -> Bool {
      let isListed = (isIngress ? container.allow : container.egress)?.contains {
        ($0.port == nil || $0.port == port)
          && ($0.name == nil || $0.name == peer.number && peer.isInSubnet(of: container.address))
      }
      if isListed == false { return false }
      let selecting = policies.values.filter {
        $0.isIngress == isIngress && $0.subject.matches(container, isIPv6: isIPv6)
      }
      if selecting.isEmpty { return true }
      return selecting.filter { $0.port == nil || $0.port == port }.contains { policy in
        policy.peers.isEmpty || policy.peers.contains { $0.matches(peer, isIPv6: isIPv6) }
      }
    }
    if client.number == server.number { return true }
    return end(client, admits: server, isIngress: false)
      && end(server, admits: client, isIngress: true)
  }
}
