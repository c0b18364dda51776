// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// Checks that a flooding container cannot starve other containers.
  @Suite struct FloodTests {
    /// A script that sends a burst large enough to fill a table, then 10,000 frames/s for up to 30
    /// s.
    ///
    /// Its ARP requests target an unused address, so they create no neighbour entries.
    private static let flood: String = """
      import socket as s, struct, sys, time
      kind, own, server = sys.argv[1], s.inet_aton(sys.argv[2]), s.inet_aton(sys.argv[3])
      to = bytes.fromhex(sys.argv[4].replace(":", ""))
      one = s.socket(s.AF_PACKET, s.SOCK_RAW)
      one.bind(("ethwe", 0))
      mac = one.getsockname()[4]
      ip = struct.pack("!BBHHHBBH", 0x45, 0, 40, 0, 0, 64, 6, 0) + own + server
      total = sum(struct.unpack("!10H", ip))
      ip = ip[:10] + struct.pack("!H", ~((total & 65535) + (total >> 16)) & 65535) + ip[12:]
      arp = bytes.fromhex("08060001080006040001") + mac + own + bytes(6) + own[:3] + bytes([250])
      def frame(n):
          if kind == "arp": return bytes([255] * 6) + mac + arp
          if kind == "macs": return to + struct.pack("!HIH", 0x0642, n, 0x88B5) + bytes(46)
          tcp = struct.pack("!HHIIBBHHH", 1024 + n % 60000, 90 + n // 60000, 1, 0, 80, 2, 99, 0, 0)
          return to + mac + bytes([8, 0]) + ip + tcp
      end, told = time.time() + 30, False
      burst = 300000 if kind == "connections" else 12000
      for n in range(burst + 300000):
          try: one.send(frame(n))
          except OSError: pass
          if not told and (n == burst or time.time() > end - 25):
              told = True
              print("ready", flush=True)
          if n > burst and n % 100 == 0: time.sleep(0.01)
          if time.time() > end: break
      """

    @Test(.timeLimit(.minutes(5)))
    func neighboursConnectWhileOneFloods() throws {
      try MeshBed.run { bed in
        let (host, talk, mac) = (try bed.addHost(1), TestServers(), "02:00:00:00:01:01")
        try host.start()
        let server = try bed.attachByItself(1, to: host, "--mac", mac)
        let hog = try bed.attachByItself(2, to: host, "--no-isolation")
        let early = try bed.attachByItself(3, to: host)
        try talk.serve("server", in: server.namespace)
        try host.apply(policy: "all", "ingress: [{from: [{podSelector: {}}]}]")
        try TestServers.expect("server", early.namespace, "tcp \(server.address) 80")
        // Filling the conntrack table is slow.
        let isSoak = ProcessInfo.processInfo.environment["WEFT_SOAK"] != nil
        for (number, kind) in (["arp", "macs"] + (isSoak ? ["connections"] : [])).enumerated() {
          let flood = try hog.namespace.start(
            ["/usr/bin/python3", "-Sc", Self.flood, kind, hog.address, server.address, mac])
          defer { flood.stop(with: SIGKILL) }
          try flood.expect("ready", within: .seconds(30))
          if kind == "macs" {
            try eventually("the status names who floods") {
              try host.status().problems.contains {
                $0.contains("MAC table") && $0.contains("8192 behind") && $0.contains(hog.address)
              }
            }
          }
          for client in [early, try bed.attachByItself(4 + number, to: host)] {
            let answers = try TestServers.sendQuery(
              client.namespace, "tcp \(server.address) 80", count: 100)
            #expect(answers == ["server": 100], "\(client.address) in a flood of \(kind)")
          }
        }
        withExtendedLifetime(talk) {}
      }
    }
  }
}
