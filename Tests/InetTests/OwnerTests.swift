// SPDX-License-Identifier: Apache-2.0

import Inet
import Testing

@Suite struct OwnerTests {
  private static let id = String(repeating: "0123456789abcdef", count: 4)
  private static let link = "/run/weft/containers/0123456789ab"

  @Test func releasedSpellingsAreParsedAndPrinted() throws {
    let mac = MACAddress(bits: 0x02_00_00_00_00_0A)
    let subnet = try #require(IPv4Prefix("10.40.0.0/24"))
    let spellings: [String: Owner] = [
      "weft:expose": .host, "weave:expose": .weaveHost, "weave:extern": .external, "_": .anonymous,
      "weft:service:import/db": .service("import/db"), "station 02:00:00:00:00:0a": .station(mac),
      "/run/netns/a b eth1": .namespace("/run/netns/a b eth1"),
      Self.id: .dockerContainer(id: Self.id), "docker 02:00:00:00:00:0a": .dockerEndpoint(mac),
      "docker 10.40.0.0/24": .dockerNetwork(subnet),
      "docker, for stopped containers": .stoppedContainers, "/reserved/web": .reservation("web"),
      "swarm 10.40.0.0/24 z9": .swarm(subnet, tag: "z9"),
      "cni c1 eth0 net": .cni(container: "c1", interface: "eth0", network: "net"),
    ]
    for (text, owner) in spellings { #expect(Owner(text) == owner && "\(owner)" == text) }
  }

  @Test(arguments: [
    "", " ", "docker", "docker ", "docker 02:00:00:00:00:0A", "station x", "swarm x y", "cni a",
    "10.40.0.1", id + "0", id.uppercased(),
  ])
  func anyOtherTextIsKept(_ text: String) {
    #expect(Owner(text) == .other(text) && Owner(text).description == text)
  }

  @Test(arguments: [
    (id, false, true, false), (link, true, false, true), ("/run/netns/c1", false, false, true),
    ("/run/netns/netns-1 eth0", true, true, true), ("/run/netns/cni-1", true, false, true),
    ("cni c1 eth0 net", true, false, false), ("docker 02:00:00:00:00:0a", true, false, true),
    ("docker 10.40.0.0/24", false, false, false), ("weft:service:db", true, false, false),
    ("/reserved/web", false, false, true), ("netns-1", false, false, false),
  ])
  func kindDecidesTreatment(text: String, isStable: Bool, isNamed: Bool, isLeased: Bool) {
    let owner = Owner(text)
    #expect(owner.hasStableAddress == isStable)
    #expect(owner.hasRuntimeNames == isNamed)
    #expect(owner.isLeased == isLeased)
  }

  @Test func shortIDComesFromAnIDOrALink() {
    for text in [Self.id, Self.link, "0123456789abc"] {
      #expect(Owner(text).shortID == "0123456789ab")
    }
    for text in ["db", "/run/netns/0123456789ab"] { #expect(Owner(text).shortID == nil) }
  }
}
