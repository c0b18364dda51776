// SPDX-License-Identifier: Apache-2.0

import Forwarding
import HostAPI
import Testing

@testable import Config
@testable import TOML

/// The DPDK-only keys, except `port.dpdk`.
let dpdkKeys = ["underlay.dpdk", "dpdk.huge_pages", "dpdk.memory", "dpdk.zero_copy"]

/// A valid configuration that sets all DPDK keys.
let fileWithDPDK = """
  [underlay]
  mode = "dpdk"
  dpdk = "3B:00.1,rx_vec_en=0,representor=[0,1]"
  address = "192.0.2.1/24"

  [dpdk]
  huge_pages = true
  memory = 512
  zero_copy = false

  [[port]]
  dpdk = "net_vhost0,iface=/run/vm.sock,queues=2"
  address = "10.32.0.5/12"

  """

@Suite struct DPDKConfigurationTests {
  private func parse(_ text: String) throws -> Configuration {
    try Configuration.parse(text: text, file: "x.toml")
  }

  @Test func devicesAreReadAsDPDKNamesThem() throws {
    let read = try parse(fileWithDPDK)
    #expect(
      read.dpdkDevices.map(\.description) == [
        "0000:3b:00.1,rx_vec_en=0,representor=[0,1]", "net_vhost0,iface=/run/vm.sock,queues=2",
      ])
    #expect(read.dpdkDevices.map(\.pciAddress) == ["0000:3b:00.1", nil])
    #expect(read.dpdkDevices.map(\.listeningPath) == [nil, "/run/vm.sock"])
    #expect(try DPDKDevice("net_vhost0,iface=/a,client=1").listeningPath == nil)
    #expect(read.underlay.interface == "dpdk0" && read.datapath == .automatic)
    #expect(read.dpdk.usesHugePages == true && read.dpdk.memoryMebibytes == 512)
    let usual = try parse("").dpdk
    #expect(!read.dpdk.allowsZeroCopy && usual.allowsZeroCopy)
    #expect(usual.usesHugePages == nil && usual.memoryMebibytes == nil)
  }

  @Test func allButPortsWaitForARestart() throws {
    var running = try parse(fileWithDPDK)
    let changes = [("00.1", "00.2"), ("= true", "= false"), ("512", "256"), ("queues=2", "tso=0")]
    let text = changes.reduce(fileWithDPDK) { $0.replacing($1.0, with: $1.1) }
    let file = try parse(text.replacing("zero_copy = false", with: ""))
    #expect(running.adopt(file) == ConfigurationChanges(taken: ["port"], waiting: dpdkKeys))
  }

  @Test(arguments: [
    ("dpdk = \"net_vhost0,iface=/run/b.sock\"", "the device net_vhost0 is already there, in line"),
    ("dpdk = \"0000:3b:00.1\"", "the device 0000:3b:00.1 is already there, in [underlay]"),
    ("memif = \"/run/vm.sock\"", "the socket /run/vm.sock is already there"),
    (
      "dpdk = \"net_null0\"\nnetns = \"c1\"",
      "port.dpdk: a DPDK device is a standalone overlay port"
    ),
    ("dpdk = \"net_null0\"\ngateway = \"10.32.0.1\"", "has its own routes"),
  ])
  func whatContradictsIsRefused(_ keys: String, _ words: String) {
    let found = mistakes(in: fileWithDPDK + "[[port]]\naddress = \"10.32.0.6/12\"\n\(keys)\n")
    #expect(found.count == 1 && found[0].contains(words), "\(found)")
  }

  @Test func theThirtyThirdDeviceIsRefused() {
    let ports = (2...33).map {
      "[[port]]\ndpdk = \"net_null\($0)\"\naddress = \"10.33.0.\($0)/12\"\n"
    }
    #expect(mistakes(in: fileWithDPDK + ports.dropLast().joined()) == [])
    let found = mistakes(in: fileWithDPDK + ports.joined())
    #expect(found.count == 1 && found[0].contains("is device number 33 of DPDK"), "\(found)")
  }

  @Test func aThousandGuestsFitBesideTheDevices() {
    let ports = (2...1001).map {
      "[[port]]\ndpdk = \"net_vhost\($0),iface=/run/\($0)\"\n"
        + "address = \"10.33.\($0 / 250).\($0 % 250 + 1)/12\"\n"
    }
    #expect(mistakes(in: fileWithDPDK + ports.dropLast().joined()) == [])
    let found = mistakes(in: fileWithDPDK + ports.joined())
    #expect(found.count == 1 && found[0].contains("is vhost-user port number 1001"), "\(found)")
  }
}
