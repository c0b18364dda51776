// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// ECN and DSCP propagation between inner and outer headers, tested against kernel VXLAN.
  @Suite struct TrafficClassTests {
    /// A UDP echo client and server that send with TOS 0xBA. The client prints the TOS of ten
    /// replies.
    private static let script = """
      import socket, sys
      one = socket.socket(2, 2)
      one.setsockopt(0, socket.IP_TOS, 0xBA)
      one.setsockopt(0, socket.IP_RECVTOS, 1)
      one.settimeout(30)
      if sys.argv[1] == "echo": one.bind(("", 9)); print("ready", flush=True)
      for _ in range(10):
          if sys.argv[1] != "echo": one.sendto(b"x", (sys.argv[1], 9))
          _, control, _, sender = one.recvmsg(9, 99)
          if sys.argv[1] == "echo": one.sendto(b"x", sender)
          else: print(control[0][2].hex())
      """

    @Test(.timeLimit(.minutes(5)), arguments: ["automatic", "socket"])
    func marksComeInAndClassesGoOut(mode: String) throws {
      try Testbed.runWithKernel { host, kernel, pair in
        if mode == "socket" {
          host.stop()
          try host.writeConfig(host.config(mode: mode))
          try host.start()
          try host.attach(pair.0)
        }
        try pair.0.pingEventually(pair.1)
        try kernel.namespace.run([
          "nft",
          "table ip t { chain o { type filter hook postrouting priority 0;"
            + " udp dport 4789 ip ecn ect0 ip ecn set ce; };"
            + " chain i { type filter hook input priority 0;"
            + " udp dport 4789 ip ecn ect0 ip dscp ef counter;"
            + " udp dport 4789 ip ecn ect0 ip dscp cs0 counter; }; }",
        ])
        for copies in [false, true] {
          if copies {
            try host.reload { $0.replacing("[underlay]", with: "[underlay]\ncopy_dscp = true") }
          }
          let echo = try pair.1.namespace.start(["python3", "-c", Self.script, "echo"])
          defer { echo.stop() }
          try echo.expect("ready")
          let heard = try pair.0.namespace.run(["python3", "-c", Self.script, "\(pair.1.address)"])
          #expect(heard.split(separator: "\n") == Array(repeating: "bb", count: 10))
          let counted = try kernel.namespace.run("nft list chain ip t i")
          #expect(counted.contains("cs0 counter packets 10 "), "\(counted)")
          #expect(counted.contains("ef counter packets \(copies ? 10 : 0) "), "\(counted)")
        }
      }
    }

    /// The stream's GSO packets take the decap device, which would drop them for the mark.
    @Test(.timeLimit(.minutes(5))) func aMarkOnEveryPacketCostsNoTraffic() throws {
      try Testbed.runWithKernel { _, kernel, pair in
        try kernel.namespace.run([
          "nft",
          "table ip t { chain o { type filter hook postrouting priority 0;"
            + " udp dport 4789 ip ecn set ce; }; }",
        ])
        try pair.0.pingEventually(pair.1)
        let sums = try pair.1.transfer(1_000_000, to: pair.0, port: 5001)
        #expect(sums.sent == sums.received)
      }
    }

    @Test(.timeLimit(.minutes(5))) func peersCopyDSCPFromTheStart() throws {
      try MeshBed.run { bed in
        let (a, b) = (try bed.addHost(1), try bed.addHost(2, peers: [1]))
        let text = try String(contentsOfFile: a.configFile, encoding: .utf8)
        try a.writeConfig(text.replacing("[underlay]", with: "[underlay]\ncopy_dscp = true"))
        for host in bed.hosts { try host.start() }
        try a.waitUntilConnected(2)
        let (one, two) = (try bed.attachByItself(1, to: a), try bed.attachByItself(2, to: b))
        try one.pingEventually(two)
        let capture = try Capture("eth0", in: a.namespace)
        try one.namespace.run("ping -nq -c 20 -i 0.05 -Q 0xb8 \(two.address)")
        capture.stop()
        // Replies carry this DSCP only in the inner header.
        let senders = try capture.frames("udp && ip.dsfield#1 == 0xb8", fields: ["ip.src"])
        #expect(!senders.isEmpty && senders.allSatisfy { $0.hasPrefix("192.0.2.1") }, "\(senders)")
      }
    }
  }
}
