// SPDX-License-Identifier: Apache-2.0

import HostNetwork
import Laboratory
import Testing

/// Two hosts and a router, each in its own network namespace. The `near` link has MTU 1500 and the
/// `far` link 1300.
struct Hosts {
  static let near = "10.77.0.1"
  static let far = "10.77.1.2"

  private let hosts: [LabHost]

  /// Creates the namespaces for the duration of `body`.
  static func lend(_ body: (Hosts) throws -> Void) throws {
    try LabHost.withHosts(3) { hosts in
      let (near, router, far) = (hosts[0], hosts[1], hosts[2])
      try near.connect("h0", "\(Self.near)/24", to: router, "r0", "10.77.0.2/24")
      try far.connect("h0", "\(Self.far)/24", to: router, "r1", "10.77.1.1/24", mtu: 1300)
      try router.execute("sysctl -q -w net.ipv4.ip_forward=1")
      try near.ip("route add 10.77.1.0/24 via 10.77.0.2")
      try far.ip("route add 10.77.0.0/24 via 10.77.1.1")
      try body(Hosts(hosts: hosts))
    }
  }

  func nearStation() throws -> TransportFixture { try station(hosts[0], Self.near) }

  func farStation() throws -> TransportFixture { try station(hosts[2], Self.far) }

  /// Runs `body` in the near namespace, which any new threads inherit.
  func onNear<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value) throws -> Value {
    let namespace = try NetworkNamespace(path: hosts[0].path)
    return try namespace.run { () throws(HostNetworkError) in Result { try body() } }.get()
  }

  /// Disables the router's ICMP rate limit.
  func liftRouterLimits() throws {
    try hosts[1].execute("sysctl -q -w net.ipv4.icmp_ratemask=0")
  }

  /// The transport's threads inherit the namespace in which it is created.
  private func station(_ host: LabHost, _ address: String) throws -> TransportFixture {
    let namespace = try NetworkNamespace(path: host.path)
    return try namespace.run { () throws(HostNetworkError) in
      Result { try TransportFixture(address: address) }
    }.get()
  }
}
