// SPDX-License-Identifier: Apache-2.0

import HostNetwork
import Inet
import Testing

extension KernelTests {
  @Suite struct ARPMonitorTests {
    @Test func whoeverHasAnAddressAnswersAndAnnouncementsAreHeard() throws {
      try withHosts { host, peer in
        let station = try #require(try peer.judgedLink("p0").address.flatMap { MACAddress($0) })
        let addresses = try ["10.77.0.2", "10.77.0.9", "10.77.0.8"].map {
          try #require(IPv4Address($0))
        }
        let other = try #require(MACAddress("02:00:00:00:00:0a"))
        let path = peer.path
        let claims = try host.run { () throws(HostNetworkError) in
          var netlink = try NetlinkSocket()
          guard let link = try netlink.link(named: "h0") else { return Set<ARPClaim>() }
          let watch = try ARPMonitor(on: link)
          for address in addresses { try watch.sendQuery(address) }
          var claims = watch.claims(waitingFor: 5000)
          try NetworkNamespace(path: path).run { () throws(HostNetworkError) in
            var netlink = try NetlinkSocket()
            guard let link = try netlink.link(named: "p0") else { return }
            try GratuitousARP.announce(addresses[2], at: other, on: link.index)
          }
          claims.formUnion(watch.claims(waitingFor: 5000))
          return claims
        }
        #expect(
          claims == [
            ARPClaim(address: addresses[0], mac: station),
            ARPClaim(address: addresses[2], mac: other),
          ])
      }
    }
  }
}

@Suite struct ARPClaimTests {
  @Test func onlyWholeFramesOfARPWithASenderAreRead() throws {
    let address = try #require(IPv4Address("10.32.0.1"))
    let mac = try #require(MACAddress("02:00:00:00:00:0a"))
    let frame = GratuitousARP.frame(address, at: mac)
    #expect(ARPClaim(frame: frame) == ARPClaim(address: address, mac: mac))
    #expect(ARPClaim(frame: frame + [0, 0]) == ARPClaim(address: address, mac: mac))
    #expect(ARPClaim(frame: GratuitousARP.frame(address, at: mac, isProbe: true)) == nil)
    for length in 0..<42 { #expect(ARPClaim(frame: frame.prefix(length)) == nil) }
    for place in 12..<20 {
      var other = frame
      other[place] ^= 1
      #expect(ARPClaim(frame: other) == nil)
    }
  }
}
