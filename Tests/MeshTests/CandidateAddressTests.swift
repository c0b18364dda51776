// SPDX-License-Identifier: Apache-2.0

import Inet
import Testing

@testable import Mesh

struct CandidateAddressTests {
  private let remote: UnderlaySocketAddress

  init() throws { remote = try #require(UnderlaySocketAddress("192.0.2.33:6783")) }

  /// The examples of RFC 6052, section 2.4.
  @Test(arguments: [
    ("2001:db8:c000:aa::", "2001:db8:c000:221::"), ("2001:db8:1c0:0:ab::", "2001:db8:1c0:2:21::"),
    ("2001:db8:122:c000:0:aa00::", "2001:db8:122:c000:2:2100::"),
    ("2001:db8:122:3c0:0:aa::", "2001:db8:122:3c0:0:221::"),
    ("2001:db8:122:344:c0:0:aa00:0", "2001:db8:122:344:c0:2:2100:0"),
    ("64:ff9b::c000:aa", "64:ff9b::c000:221"),
  ])
  func aNAT64PrefixOfAnyLengthIsDiscovered(answer: String, translated: String) throws {
    let others = ["192.0.0.170", "2001:db8::1"].map { UnderlayAddress($0)! }
    #expect(NAT64Prefix.all(in: others).isEmpty)
    let prefix = try #require(NAT64Prefix.all(in: others + [UnderlayAddress(answer)!]).first)
    #expect(prefix.translating(remote) == UnderlaySocketAddress("[\(translated)]:6783"))
    #expect(prefix.translating(UnderlaySocketAddress("192.168.1.2:6783")!) == nil)
  }

  @Test func everyNAT64PrefixIsDialledOnce() {
    let answers = ["2001:db8::c000:aa", "64:ff9b::c000:ab", "64:ff9b::c000:aa"]
    var scheduler = DialScheduler(port: 6783)
    scheduler.nat64 = NAT64Prefix.all(in: answers.map { UnderlayAddress($0)! })
    let dials = scheduler.plan(.init(discovered: [remote]), now: MeshInstant(nanoseconds: 0))
    let translated = ["[64:ff9b::c000:221]:6783", "[2001:db8::c000:221]:6783"]
    #expect(scheduler.nat64.count == 2)
    #expect(Set(dials) == Set([remote] + translated.map { UnderlaySocketAddress($0)! }))
  }

  @Test func aSearchLeavesOutThePortsInUse() {
    let routes = PortSearch.searcherRoutes(to: remote, from: 3, within: 1..<6, except: [2, 3])
    #expect(routes.map(\.localPort) == [4, 5, 1])
  }

  @Test func anAddressOnTheOwnNetworkComesBeforeTheSessions() {
    var prober = PathProber(peer: PeerName(bits: 2))
    let outside = PathRoute(remote: UnderlaySocketAddress("203.0.113.2:6783")!)
    prober.setSessionRoute(outside)
    (prober.localCandidates, prober.ownNetworks) = ([remote], [UnderlayPrefix("192.0.2.1/24")!])
    #expect(prober.rank(of: PathRoute(remote: remote)) < prober.rank(of: outside))
  }
}
