// SPDX-License-Identifier: Apache-2.0

import Forwarding
import HostAPI
import Testing

@testable import Config

/// The keys that fit a DPDK underlay into a rack.
let uplinkKeys = ["underlay.bond", "underlay.gateway", "underlay.routes", "underlay.vlan"]

/// A valid configuration that sets `uplinkKeys`.
let fileWithUplink = """
  [underlay]
  mode = "dpdk"
  dpdk = ["01:00.0", "01:00.1"]
  bond = "lacp"
  address = "192.0.2.1/24"
  gateway = "192.0.2.254"
  routes = ["198.51.100.0/24"]
  vlan = 100

  """

@Suite struct UplinkConfigurationTests {
  private func changed(_ changes: [(String, String)]) -> String {
    changes.reduce(fileWithUplink) { $0.replacing($1.0, with: $1.1) }
  }

  @Test func aReloadTakesTheRoutesAndLeavesTheLink() throws {
    var running = try Configuration.parse(text: fileWithUplink, file: "x.toml")
    #expect(running.underlay.bondMembers.map(\.name) == ["0000:01:00.0", "0000:01:00.1"])
    let text = changed([("lacp", "active-backup"), (".254", ".253"), ("100", "101")])
    let changes = running.adopt(try Configuration.parse(text: text, file: "x.toml"))
    #expect(changes.taken == ["underlay.gateway", "underlay.routes"])
    #expect(changes.waiting == ["underlay.bond", "underlay.vlan"])
  }

  @Test(arguments: [
    ("192.0.2.1/32", "203.0.113.1", "0.0.0.0/0"), ("2001:db8::1/64", "fe80::1", "2001:db8::/32"),
    ("2001:db8::1/64", "2001:db8::ff", "::/0"), ("192.0.2.1/31", "192.0.2.0", "0.0.0.0/0"),
    ("192.0.2.1/23", "192.0.2.255", "0.0.0.0/0"),
  ])
  func aGatewayIsANeighbour(_ address: String, _ gateway: String, _ route: String) {
    let changes = [("192.0.2.1/24", address), ("192.0.2.254", gateway), ("198.51.100.0/24", route)]
    #expect(mistakes(in: changed(changes)) == [])
  }

  @Test(arguments: [
    ("192.0.2.254", "192.0.3.254", "another IPv4 address in 192.0.2.0/24"),
    ("192.0.2.254", "192.0.2.1", "192.0.2.1 is not a neighbour of 192.0.2.1/24"),
    ("192.0.2.254", "192.0.2.255", "192.0.2.255 is the broadcast address of 192.0.2.0/24"),
    ("192.0.2.254", "192.0.2.0", "192.0.2.0 is the network address of 192.0.2.0/24"),
    ("192.0.2.254", "fe80::1", "fe80::1 is not a neighbour of 192.0.2.1/24"),
    ("198.51.100.0/24", "2001:db8::/32", "2001:db8::/32 is not of the family of 192.0.2.1/24"),
    ("gateway = \"192.0.2.254\"", "", "underlay.routes: needs a gateway"),
    ("bond = \"lacp\"", "", "several with bond = \"active-backup\" or \"lacp\""),
    ("01:00.1", "0000:01:00.0,a=b", "0000:01:00.0 is listed twice"),
    ("01:00.1", "net_vhost0,iface=/a", "net_vhost0 cannot be a member of a bond"),
    ("vlan = 100", "[[port]]\ndpdk = '01:00.1'\naddress = '10.32.0.5/12'", "in [underlay]"),
  ])
  func whatContradictsIsRefused(_ old: String, _ new: String, _ words: String) {
    let found = mistakes(in: changed([(old, new)]))
    #expect(found.count == 1 && found[0].contains(words), "\(found)")
  }

  @Test func aBondHasAtMostEightMembers() {
    for (count, expected) in [(8, 0), (9, 1)] {
      let others: String = (2...count).map { "'net_null\($0)'," }.joined()
      let found = mistakes(in: changed([("\"01:00.1\"", others)]))
      #expect(found.count == expected && found.allSatisfy { $0.contains("the list has 9") })
    }
  }

  @Test func memifTakesAllButABondAndTheKernelsModesNone() {
    let memif = [("dpdk = [\"01:00.0\", \"01:00.1\"]", "memif = '/a'"), ("\"dpdk\"", "'memif'")]
    let found = mistakes(in: changed(memif))
    #expect(found.count == 1 && found[0].contains("underlay.bond: is not for the mode"), "\(found)")
    let refused = mistakes(in: changed([("\"dpdk\"", "'socket'")])).joined()
    #expect(uplinkKeys.allSatisfy { refused.contains("\($0): is not for the mode") })
  }
}
