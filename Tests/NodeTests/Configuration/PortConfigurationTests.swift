// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import HostAPI
import HostComponents
import Inet
import Testing

@testable import Config
@testable import ControlPlane
@testable import TOML

/// The `[underlay]` keys that configure a memif underlay.
let memifKeys = ["underlay.memif", "underlay.address", "underlay.mac", "underlay.mtu"]

/// A valid configuration that sets `memifKeys` and all `[[port]]` keys except `dpdk`.
let fileWithPorts = """
  [underlay]
  mode = "memif"
  memif = "/run/wire.sock"
  address = "192.0.2.1/24"
  mac = "02:00:00:00:01:01"
  mtu = 9000

  [[port]]
  name = "fw"
  netns = "c1"
  memif = "@fw"
  interface = "m0"
  address = "10.32.0.5/12"
  mac = "02:00:00:00:00:05"
  labels = { app = "fw" }
  isolated = true

  [[port]]
  netns = "/run/netns/c2"
  address = ["192.168.7.2/24", "192.168.8.2/24"]
  gateway = "192.168.7.1"
  multicast_route = true
  vlan = 100
  parent = "eth1"

  """

@Suite struct PortConfigurationTests {
  private func parse(_ text: String) throws -> Configuration {
    try Configuration.parse(text: text, file: "x.toml")
  }

  @Test func everyKeyReachesTheRequest() throws {
    let read = try parse(fileWithPorts)
    var first = AttachRequest(
      netns: "/run/netns/c1", addresses: [try #require(AddressArgument("10.32.0.5/12"))],
      mac: MACAddress("02:00:00:00:00:05"), interface: "m0", names: ["fw"], isolated: true)
    (first.memif, first.labels) = ("@fw", ["app": "fw"])
    try #require(read.ports.count == 2)
    #expect(read.ports[0] == first)
    let second = try read.ports[1].validated()
    #expect(second.vlan?.description == "eth1.100" && second.addresses.count == 2)
    #expect(second.gateway == IPv4Address("192.168.7.1") && second.hasMulticastRoute)
    #expect(try parse(fileWithPorts.replacing("{ app = \"fw\" }", with: "[\"app=fw\"]")) == read)
  }

  @Test func theTapNeedsNothingOfTheMachineAndHasDefaults() throws {
    let text = "[underlay]\nmode = \"memif\"\nmemif = \"/run/w\"\naddress = \"192.0.2.1/24\"\n"
    let machine = MachineFacts(cores: [0], interfaces: ["lo"])
    #expect(mistakes(in: text + "[mesh]\nlisten = \"192.0.2.1\"\n", against: machine) == [])
    let underlay = try parse(text).underlay
    #expect(underlay.interface == "memif0" && UserspaceUnderlay(underlay)?.mtu == 1500)
    #expect(UserspaceUnderlay(underlay)?.firstMAC.description == "02:00:c0:00:02:01")
  }

  @Test(arguments: [
    ("mode = \"memif\"\n", "", "x.toml:2: underlay.memif: is not for the mode"),
    ("memif = \"/run/wire.sock\"\n", "", "x.toml:2: underlay.memif: is missing"),
    ("address = \"192.0.2.1/24\"\n", "", "x.toml:2: underlay.address: is missing"),
    ("mtu = 9000", "interface = \"sixteen-letters-\"", "x.toml:6: underlay.interface: "),
    ("netns = \"c1\"\n", "", "x.toml:10: port.memif: the socket's name is abstract"),
    ("netns = \"/run/netns/c2\"\n", "", "x.toml:18: port: has no location"),
    ("address = \"10.32.0.5/12\"\n", "", "x.toml:8: port.address: address allocation needs"),
    ("10.32.0.5/12", "10.32.0.0/12", "x.toml:13: port.address: 10.32.0.0/12 is the address of"),
    ("isolated = true", "gateway = \"10.32.0.1\"", "x.toml:11: port.memif: a memif client"),
    ("@fw", "/run/wire.sock", "x.toml:8: port: the socket /run/wire.sock is already there"),
    ("vlan = 100", "vlan = 100\nmemif = \"@x\"", "x.toml:23: port.vlan: a memif port is on"),
  ])
  func keysThatContradictEachOtherAreRefused(_ old: String, _ new: String, _ start: String) {
    let found = mistakes(in: fileWithPorts.replacing(old, with: new))
    #expect(found.first?.hasPrefix(start) == true, "\(found)")
  }

  @Test(arguments: [
    "memif = \"/run/a\"\naddress = \"10.32.0.5/24\"",
    "memif = \"/run/a\"\naddress = \"10.32.0.6/12\"\nmac = \"02:00:00:00:00:05\"",
    "netns = \"c1\"\ninterface = \"m0\"\naddress = \"10.32.0.6/12\"",
    "netns = \"c1\"\nmemif = \"@fw\"\naddress = \"10.32.0.6/12\"",
  ])
  func whatOnlyOnePortCanHaveIsRefusedTheSecondTime(_ keys: String) {
    let found = mistakes(in: fileWithPorts + "[[port]]\n\(keys)\n")
    #expect(found.count == 1 && found[0].contains("is already there, in line 8"), "\(found)")
  }

  @Test func aReloadTakesPortsOverAndLeavesTheUnderlay() throws {
    var running = try parse(fileWithPorts)
    let changes = [
      ("wire", "cable"), ("2.1/24", "2.2/24"), ("01:01", "01:02"), ("9000", "1500"), ("m0", "m1"),
    ]
    let file = try parse(changes.reduce(fileWithPorts) { $0.replacing($1.0, with: $1.1) })
    #expect(running.adopt(file) == ConfigurationChanges(taken: ["port"], waiting: memifKeys))
    #expect(running.ports == file.ports && running.underlay != file.underlay)
  }

  @Test(arguments: [("af_xdp", "engine"), ("af_packet", "segments")])
  func aDatapathHasTheFieldsNameToo(_ word: String, _ former: String) throws {
    #expect(try parse("datapath = \"\(word)\"").datapath.rawValue == former)
  }
}
