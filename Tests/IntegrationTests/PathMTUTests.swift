// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// Checks that no combination of container, overlay and underlay MTUs drops packets silently.
  @Suite struct PathMTUTests {
    static let inner = [576, 1000, 1280, 1376, 1400, 1412, 1414, 1438, 1450, 1500, 9000, 65_535]
    static let outer = [600, 900, 1280, 1300, 1400, 1450, 1492, 1500, 2000, 4000, 8000, 9000]
    /// The underlay MTUs to test; soak runs use all of them.
    static let tested =
      ProcessInfo.processInfo.environment["WEFT_SOAK"] == "1" ? outer : [900, 1500, 9000]

    @Test(.timeLimit(.minutes(6)), arguments: tested, [nil, "a secret of many"])
    func everyPacketArrivesOrIsAnswered(outer: Int, password: String?) throws {
      try MeshBed.run { bed in
        for number in [1, 2] {
          try bed.addHost(
            number, peers: number == 2 ? [1] : [], password: password, overlayMTU: 65_535)
        }
        try bed.setWireMTU(outer)
        for host in bed.hosts { try host.start() }
        try bed.hosts[0].waitUntilConnected(2)
        try bed.hosts[1].waitUntilConnected(1)
        let far = try bed.attach(200, to: bed.hosts[1])
        let server = try far.serve("digest", far.address, "7")
        let senders = try Self.inner.enumerated().map { index, mtu in
          let container = try bed.attach(index + 1, to: bed.hosts[0])
          let interface = try #require(container.interface)
          try container.namespace.ip("link set \(interface) mtu \(mtu)")
          return (container, mtu)
        }
        for (container, mtu) in senders {
          try container.pingEventually(far)
          let lengths = Self.lengths(inner: mtu, outer: outer).map { "\($0)" }
          let shown = try container.namespace.run(
            Peer.command("probe", [far.address, "7"] + lengths), limit: .seconds(40))
          let result = shown.split(separator: "\n").last.map(String.init) ?? "nothing"
          let words = result.split(separator: " ")
          #expect(
            words.count == 3, "inner MTU \(mtu), outer \(outer): without an answer: \(result)")
        }
        server.stop(with: SIGKILL)
      }
    }

    /// Linux sets DF on multicast too, but ICMP errors for multicast are forbidden.
    ///
    /// The lower MTU is either the path's or only the remote containers'.
    @Test(
      .timeLimit(.minutes(5)), arguments: [(1400, "engine"), (1500, "engine"), (1500, "automatic")])
    func groupsHearAllThatTheirSenderMaySend(outer: Int, datapath: String) throws {
      try MeshBed.run(datapath: datapath) { bed in
        let wide = try bed.addHost(1)
        let narrow = try bed.addHost(2, peers: [1], overlayMTU: outer == 1500 ? 1350 : nil)
        try bed.setMTU(outer, of: narrow)
        for host in bed.hosts { try host.start() }
        let (sender, listener) = (try bed.attach(1, to: wide), try bed.attach(2, to: narrow))
        try sender.pingEventually(listener)
        let mtu = try #require(
          try sender.namespace.links().first { $0["ifname"] as? String == "ethwe" }?["mtu"] as? Int)
        let texts = [100, 1300, 1323, 1350, mtu - 28, 3000].map {
          String(repeating: "x", count: $0)
        }
        let listening = try listener.namespace.start(
          Peer.command("listen", [listener.address, "239.1.2.3", "5353"] + texts))
        try listening.expect("ready")
        // Path MTU discovery runs during the first attempts.
        try eventually("all lengths arrive", within: .seconds(20)) {
          for text in texts {
            try sender.play("announce", sender.address, "239.1.2.3", "5353", text)
          }
          return listening.output.contains("complete")
        }
      }
    }

    /// Returns packet lengths around each MTU limit, plus a small and a near-maximum one.
    private static func lengths(inner: Int, outer: Int) -> [Int] {
      // Subtract the overheads of VXLAN and of sleeve with and without encryption.
      let limits = [inner, outer, outer - 50, outer - 62, outer - 86]
      let around = limits.flatMap { [$0 - 1, $0, $0 + 1] }
      return Set([64, 65_000] + around).filter { (64...65_500).contains($0) }.sorted()
    }
  }
}
