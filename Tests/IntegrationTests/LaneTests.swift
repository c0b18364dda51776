// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// Encrypted flows between two hosts with two workers each.
  @Suite struct LaneTests {
    /// Sends 4 numbered datagrams on each of 256 flows. Equal lengths invite GRO.
    private static let sender = """
      import socket, sys
      flows = [socket.socket(type=socket.SOCK_DGRAM) for _ in range(256)]
      for first in range(0, 256, 8):
          for number in range(4):
              for flow in flows[first:first + 8]:
                  flow.sendto(bytes([number]) * 1000, (sys.argv[1], 7000))
      """
    private static let receiver = """
      import socket
      server, flows = socket.socket(type=socket.SOCK_DGRAM), {}
      server.setsockopt(socket.SOL_SOCKET, 33, 1 << 24)  # SO_RCVBUFFORCE
      server.bind(("", 7000))
      server.settimeout(30)
      print("listening", flush=True)
      for _ in range(1024):
          data, source = server.recvfrom(2000)
          flows.setdefault(source, []).append(data[0])
      print(sum(numbers == [0, 1, 2, 3] for numbers in flows.values()), "flows in order")
      """

    /// The NAT lets any source port out, but lets in only replies from the mesh port.
    @Test(.timeLimit(.minutes(5))) func flowsReachBothWorkersInOrderThroughANAT() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let outside = try bed.addHost(1, password: "a long word that both hosts know")
        let inside = try bed.addHost(2, peers: [1], password: "a long word that both hosts know")
        let gateway = try bed.hide(inside.namespace, 2, behind: 9)
        defer { withExtendedLifetime(gateway) {} }
        for host in bed.hosts {
          try host.namespace.run("ethtool -K eth0 gro on")
          try EncryptionTests.setCores([0, 1], of: host)
          try host.start()
        }
        let (left, right) = (try bed.attach(1, to: outside), try bed.attach(2, to: inside))
        try left.pingEventually(right)
        for host in bed.hosts { try EncryptionTests.waitFor(host, overlay: "sleeve") }
        #expect(try left.namespace.links().contains { $0["gso_max_segs"] as? Int == 44 })

        // Only load opens the ports.
        try left.namespace.run("ping -q -c 400 -i 0.01 -s 600 \(right.address)")
        let capture = try bed.captureOnWire()
        try Self.expectSpread(from: left, to: right, on: inside)
        try Self.expectSpread(from: right, to: left, on: outside)
        let ports = try capture.frames("udp.length == 1094", fields: ["ip.src", "udp.srcport"])
        #expect(Set(ports).count { $0.hasPrefix("192.0.2.1") } == 1)
        #expect(Set(ports).count { $0.hasPrefix("192.0.2.9") } > 8)

        for (from, to) in [(left, right), (right, left)] {
          let sums = try from.transfer(1_000_000, to: to, port: 5001)
          #expect(sums.sent == sums.received)
        }
        for host in bed.hosts { try EncryptionTests.expectNothingRefused(host) }
      }
    }

    static func expectSpread(
      from source: TestContainer, to target: TestContainer, on host: TestHost
    ) throws {
      let before = try host.status().workers.map(\.frames.received)
      let server = try target.namespace.start(["python3", "-c", receiver])
      defer { server.stop() }
      try server.expect("listening")
      try source.namespace.run(["python3", "-c", sender, target.address])
      try server.expect("256 flows in order", within: .seconds(30))
      let counts = try zip(host.status().workers, before).map { $0.frames.received - $1 }
      #expect(counts.allSatisfy { $0 * 4 >= counts.reduce(0, +) }, "\(counts)")
    }
  }
}
