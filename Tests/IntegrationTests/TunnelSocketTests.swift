// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// The kernel VXLAN socket that binds the overlay's UDP port to enable GRO and NIC offloads.
  @Suite struct TunnelSocketTests {
    @Test(.timeLimit(.minutes(5))) func groJoinsAStreamOfVXLANAndTheKernelCarriesIt() throws {
      try Self.run { host, kernel, pair in
        let cut = ["tso", "tx-udp_tnl-segmentation", "tx-udp_tnl-csum-segmentation"]
        try kernel.namespace.run("ethtool -K eth0 " + cut.joined(separator: " off ") + " off")
        try host.namespace.run("ethtool -K eth0 gro on")
        let listener = try host.namespace.start(Self.python("longest"))
        defer { listener.stop() }
        try listener.expect("ready")
        try FastPathTests.expectCarriedStream(pair.1, pair.0, by: host)
        try listener.expect("joined")
        #expect(try pair.0.count(of: "TcpInCsumErrors") == 0)
      }
    }

    /// Routes both directions over a second interface, so that packets traverse the host's stack.
    @Test(.timeLimit(.minutes(5))) func whatComesToItReachesTheWorkers() throws {
      try Self.run { host, kernel, pair in
        try host.namespace.ip("link add eth1 up type veth peer eth1 netns \(kernel.namespace.name)")
        try kernel.namespace.ip("link set eth1 up")
        try kernel.namespace.ip("link set vxlan0 type vxlan dev eth1")
        for (namespace, place) in [(host.namespace, host.place), (kernel.namespace, kernel.place)] {
          try namespace.run("sysctl net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.eth1.rp_filter=0")
          try namespace.ip("route add \(place.peer) dev eth1 src \(place.address)")
        }
        try pair.0.pingEventually(pair.1)
        for isIPv6 in [false, true] {
          for (number, container) in [pair.0, pair.1].enumerated() where isIPv6 {
            container.address = "fd00::\(number + 1)"
            try container.namespace.ip(
              "address add \(container.address)/64 dev \(try #require(container.interface)) nodad")
          }
          let before = try #require(try host.status().port("UDP sockets")).received_frames
          let stream = try pair.1.transfer(1_000_000, to: pair.0, port: 5001)
          #expect(stream.sent == stream.received)
          let port = try #require(try host.status().port("UDP sockets"))
          #expect(port.received_frames - before > 690 && port.kernel_drops.missed == 0)
        }
        #expect(try pair.0.count(of: "TcpInCsumErrors") == 0)
        // Retransmissions would otherwise mask the loss of all GSO packets.
        #expect(try pair.1.count(of: "TcpRetransSegs") < 700)
        try host.waitForSocket(at: 4789, isTunnel: true)
      }
    }

    @Test(.timeLimit(.minutes(5))) func itLetsInNothingThatAWorkerRefuses() throws {
      try Self.run { host, kernel, pair in
        try kernel.namespace.ip("address add 192.0.2.66/24 dev eth0")
        try kernel.namespace.ip("address add fd01::2/64 dev eth0 nodad")
        try host.namespace.ip("address add fd01::1/64 dev eth0 nodad")
        let listener = try pair.0.namespace.start(Self.python("listen"))
        defer { listener.stop() }
        try listener.expect("ready")
        let stack = TestContainer(host.namespace, address: host.place.address)
        let unheard = try stack.count(of: "UdpNoPorts")
        try kernel.namespace.run(Self.python("send"))
        try listener.expect("last")
        let heard = listener.output.split(separator: "\n").dropFirst()
        #expect(heard == ["plain []", "tagged [7]", "last [7, 8]"])
        try eventually("a worker has counted the others") {
          try host.status().dropped("endpointUnknown") == 5
        }
        #expect(try stack.count(of: "UdpNoPorts") == unheard)
      }
    }

    @Test(.timeLimit(.minutes(5))) func thePortIsGivenBackWhenSocketsNeedIt() throws {
      try Self.run { host, _, pair in
        let policy = "src 192.0.2.1 dst 192.0.2.2 proto udp sport 4789 dir out"
        try host.namespace.ip("xfrm policy add \(policy) action block")
        try host.waitForSocket(at: 4789, isTunnel: false)
        #expect(try !pair.0.reaches(pair.1, packetOf: 100))
        let counters = try host.namespace.run("grep XfrmOutPolBlock /proc/net/xfrm_stat")
        #expect(counters.split(whereSeparator: \.isWhitespace).last != "0")
        try host.namespace.ip("xfrm policy flush")
        try host.waitForSocket(at: 4789, isTunnel: true)
        host.kill()
        try host.start()
        try host.waitForSocket(at: 4789, isTunnel: true)
        try pair.0.pingEventually(pair.1)
        host.stop()
        #expect(try host.namespace.run("ss -Huln sport = :4789") == "")
        try host.start()
      }
    }

    private static func run(
      _ test: (TestHost, KernelHost, (TestContainer, TestContainer)) throws -> Void
    ) throws {
      try Testbed.runWithKernel(finishesFrames: false, datapath: "automatic") {
        host, kernel, pair in
        try host.waitForSocket(at: 4789, isTunnel: true)
        try test(host, kernel, pair)
      }
    }

    private static func python(_ role: String) -> [String] {
      ["timeout", "-k", "1", "300", "/usr/bin/python3", "-u", "-c", source, role]
    }

    private static let source = """
      import os, socket, struct, sys

      def frames():
          made = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
          made.setsockopt(263, 8, 1)  # PACKET_AUXDATA, for the tag that the kernel took off
          print('ready')
          while True:
              frame, notes, _, _ = made.recvmsg(70000, 64)
              yield frame, struct.unpack('IIIHHHH', notes[0][2])[5]

      def longest():
          next(frame for frame, _ in frames() if len(frame) > 1514 and frame[23] == 17)
          print('joined')

      def listen():
          for frame, tag in frames():
              if b'word:' in frame:
                  inner = [frame[15]] if frame[12:14] == bytes([0x81, 0]) else []
                  print(frame.split(b'word:')[1].strip().decode(), [tag] * (tag > 0) + inner)

      def datagram(source, network, word, tags=(), length=40):
          # For all stations; what is to be refused is for the host's stack, too.
          receiver = '192.0.2.9' if (source, network) == ('192.0.2.2', 42) else '192.0.2.1'
          text = b'word:' + word.ljust(length)
          head = struct.pack('!BxH4xBB2x', 0x45, 28 + len(text), 64, 17)
          head += socket.inet_aton('192.0.2.2') + socket.inet_aton(receiver)
          check = -sum(struct.unpack('!10H', head)) % 0xffff
          frame = bytes.fromhex('ffffffffffff020000000099')
          frame += b''.join(struct.pack('!HH', 0x8100, tag) for tag in tags) + bytes([8, 0])
          frame += head[:10] + struct.pack('!H', check) + head[12:]
          frame += struct.pack('!HHH2x', 9, 9, 8 + len(text)) + text
          is_ipv6 = ':' in source
          made = socket.socket(socket.AF_INET6 if is_ipv6 else socket.AF_INET, socket.SOCK_DGRAM)
          made.bind((source, 0))
          # Options, or fragments, lead past the underlay's filter.
          if not is_ipv6 and length < 1500:
              made.setsockopt(socket.IPPROTO_IP, socket.IP_OPTIONS, bytes([1] * 4))
          target = 'fd01::1' if is_ipv6 else '192.0.2.1'
          made.sendto(struct.pack('!II', 8 << 24, network << 8) + frame, (target, 4789))

      def send():
          # From one processor they arrive in order.
          os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
          for length in 40, 2000:
              datagram('192.0.2.66', 42, b'stranger', length=length)
              datagram('192.0.2.2', 43, b'network', length=length)
          datagram('fd01::2', 42, b'ipv6')
          datagram('192.0.2.2', 42, b'plain')
          datagram('192.0.2.2', 42, b'tagged', [7])
          datagram('192.0.2.2', 42, b'last', [7, 8])

      globals()[sys.argv[1]]()
      """
  }
}
