// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

extension RealHosts {
  /// GSO and GRO for container traffic forwarded by the workers.
  @Suite struct LargeSegmentTests {
    /// Sends 20 datagrams as one GSO packet (UDP_SEGMENT) and expects them back unchanged.
    private static let script = """
      import random, socket, sys
      random.seed(\(testSeed()))
      role, place, size = sys.argv[1], (sys.argv[2], 7), int(sys.argv[3])
      family = socket.AF_INET6 if ":" in place[0] else socket.AF_INET
      if role == "echo":
          line = socket.socket(family, socket.SOCK_DGRAM)
          line.bind(place)
          print("ready", flush=True)
          while True: line.sendto(*line.recvfrom(65535))
      line = socket.socket(family, socket.SOCK_DGRAM)
      line.settimeout(0.5 if role == "probe" else 30)
      line.connect(place)
      parts = [random.randbytes(size) for _ in range(19)] + [random.randbytes(333)]
      if role == "probe": del parts[1:]
      if role == "train":
          line.sendmsg(parts, [(socket.SOL_UDP, 103, size.to_bytes(2, sys.byteorder))])
      else:
          for part in parts: line.send(part)
      sys.exit(sorted(line.recv(65535) for _ in parts) != sorted(parts))
      """

    /// Configuring a non-AES sleeve cipher selects ESP.
    @Test(.timeLimit(.minutes(5)), arguments: ["sleeve", "ring", "esp", "sockets"])
    func sealedStreamsAreCutAndJoined(way: String) throws {
      try MeshBed.run { bed in
        for number in [1, 2] {
          let host = try bed.addHost(
            number, peers: number == 2 ? [1] : [], password: "a secret of many",
            mesh: way == "esp" ? "cipher = \"secretbox\"" : "")
          var text = try String(contentsOfFile: host.configFile, encoding: .utf8)
          if way == "sockets" { text.replace("mode = \"automatic", with: "mode = \"socket") }
          if way == "ring" { text.replace("[underlay]", with: "[underlay]\ntransmit_ring = true") }
          // Host 2 runs a worker on each core and receives GRO packets.
          if number == 2, host.place.core > 0 { text.replace("cores = [", with: "cores = [0, ") }
          try host.namespace.run("ethtool -K eth0 gro \(number == 2 ? "on" : "off")")
          try host.writeConfig(text)
          try host.start()
        }
        let (one, far) = (try bed.attach(1, to: bed.hosts[0]), try bed.attach(2, to: bed.hosts[1]))
        let said = [
          "sleeve": "faster than fastdp", "esp": " fastdp ", "sockets": "kernel's sockets",
          "ring": "faster than fastdp",
        ]
        try eventually("\(way) is chosen", within: .seconds(20)) {
          try bed.hosts[0].sendQuery(["status", "connections"]).output.contains(said[way] ?? "")
        }
        // On a busy machine, TCP would otherwise size its GSO packets for a slow link.
        try one.namespace.run(
          "sysctl -q net.ipv4.tcp_congestion_control=reno net.ipv4.tcp_min_tso_segs=8")
        try exchange(one, far, datagrams: "train", size: 1201)
        let status = try bed.hosts[0].status()
        #expect(status.fast_path?.carried == 0 && status.dropped("piecesMissing") == 0)
        #expect(try usedRingSlots(of: bed.hosts[0]) == (way == "ring" ? 32 : 0))
        // Over the two streams, each packet must have averaged more than two segments.
        for (container, direction) in [(one, "tx"), (far, "rx")] {
          let count = try container.namespace.run(
            "cat /sys/class/net/ethwe/statistics/\(direction)_packets")
          #expect(Int(count.dropLast()) ?? .max < transferLength / 1400, "\(direction) \(count)")
        }
      }
    }

    /// Counts the slots of the daemon's transmit rings whose `tp_len` is set.
    private func usedRingSlots(of host: TestHost) throws -> Int? {
      let script = """
        import os, sys
        memory, used = os.open(f"/proc/{sys.argv[1]}/mem", os.O_RDONLY), 0
        for line in open(f"/proc/{sys.argv[1]}/maps"):
            start, end = (int(word, 16) for word in line.split()[0].split("-"))
            if "socket:" in line and end - start == 2 << 20:
                used += sum(any(os.pread(memory, 4, at + 4)) for at in range(start, end, 65536))
        print(used, end="")
        """
      let process = try #require(host.weftd).id
      return Int(try host.namespace.run(["python3", "-c", script, "\(process)"]))
    }

    @Test(.timeLimit(.minutes(5))) func aNarrowPathIsNoBlackHole() throws {
      try MeshBed.run { bed in
        for number in [1, 2] {
          try bed.addHost(number, peers: [3 - number], overlayMTU: 1500)
        }
        try bed.setWireMTU(1400)
        for host in bed.hosts { try host.start() }
        let (one, far) = (try bed.attach(1, to: bed.hosts[0]), try bed.attach(2, to: bed.hosts[1]))
        try exchange(one, far, datagrams: "single", size: 1450)
      }
    }

    /// Exchanges TCP and UDP traffic over IPv4 and IPv6.
    private func exchange(
      _ one: TestContainer, _ far: TestContainer, datagrams: String, size: Int
    ) throws {
      for (number, container) in [one, far].enumerated() {
        try container.namespace.ip("address add fd00::\(number + 1)/64 dev ethwe nodad")
      }
      for address in [far.address, "fd00::2"] {
        far.address = address
        try one.pingEventually(far)
        let stream = try one.transfer(transferLength, to: far, port: 5001)
        #expect(stream.sent == stream.received)
        let server = try far.namespace.start(["python3", "-c", Self.script, "echo", address, "0"])
        defer { server.stop() }
        try server.expect("ready")
        try eventually("both ends know the path MTU") {
          let probe = ["python3", "-c", Self.script, "probe", address, "\(size)"]
          return try attempt(one.namespace.command(probe)).status == 0
        }
        try one.namespace.run(["python3", "-c", Self.script, datagrams, address, "\(size)"])
      }
      #expect(try far.count(of: "TcpInCsumErrors") == 0)
    }
  }
}
