// SPDX-License-Identifier: Apache-2.0

import HostNetwork
import Laboratory
import Testing

/// Two hosts with a router in between, in network namespaces of their own.
///
/// `near` is 10.77.0.1 on a link of 1500 bytes, `far` is 10.77.1.2 on one of 1300.
struct Hosts {
  static let near = "10.77.0.1"
  static let far = "10.77.1.2"

  private let hosts: [LabHost]

  /// Makes the namespaces for the length of `body` and removes them whatever happens.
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

  /// Opens a transport on the near host.
  func nearStation() throws -> TransportFixture { try station(hosts[0], Self.near) }

  /// Opens a transport on the far host.
  func farStation() throws -> TransportFixture { try station(hosts[2], Self.far) }

  /// Runs something on the near host; threads that it starts stay there.
  func onNear<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value) throws -> Value {
    let namespace = try NetworkNamespace(path: hosts[0].path)
    return try namespace.run { () throws(HostNetworkError) in Result { try body() } }.get()
  }

  /// Has the router complain about every datagram, and not only now and then.
  func liftRouterLimits() throws {
    try hosts[1].execute("sysctl -q -w net.ipv4.icmp_ratemask=0")
  }

  /// The transport's threads come from this one, and stay where it was when they were started.
  private func station(_ host: LabHost, _ address: String) throws -> TransportFixture {
    let namespace = try NetworkNamespace(path: host.path)
    return try namespace.run { () throws(HostNetworkError) in
      Result { try TransportFixture(address: address) }
    }.get()
  }
}
