// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import Foundation
import HostNetwork
import Inet
import Testing

@testable import Config
@testable import TOML

@Suite struct MachineFactsTests {
  private let machine = MachineFacts(
    cores: [0, 1, 2, 3, 6], interfaces: ["lo", "wan", "eth0"],
    addresses: ["wan": [IPv4Address(bits: 0xC000_0201)]])

  @Test func configurationThatFitsIsAccepted() throws {
    let configuration = try Configuration.parse(text: completeFile, file: "x.toml")
    try configuration.validate(against: machine)
    #expect(mistakes(in: completeFile, against: machine) == [])
  }

  @Test(arguments: [
    ("[underlay]\nmode = 'xdp'", true), ("datapath = 'engine'\n[underlay]", true),
    ("[underlay]", false), ("datapath = 'engine'\n[underlay]\nmode = 'socket'", false),
  ])
  func shaperThatAFXDPBypassesGetsARemark(start: String, isBypassed: Bool) throws {
    var shaped = machine
    shaped.shapers = ["wan": "tbf"]
    let configuration = try Configuration.parse(text: start + "\ninterface = 'wan'", file: "x.toml")
    for facts in [machine, shaped] {
      var issues = ConfigurationIssueCollector(sources: configuration.sources)
      configuration.check(against: facts, into: &issues)
      let remarks = issues.remarks.filter { $0.message.contains("bypasses the tbf qdisc") }
      #expect(remarks.count == (isBypassed && facts == shaped ? 1 : 0) && issues.errors() == nil)
    }
  }

  @Test(arguments: [1, 2]) func endpointsWithDifferentVNIsGetARemark(vni: Int) {
    var files = ConfigurationFiles(named: "x.toml")
    let text = "[underlay]\n" + endpoint + "[[vtep]]\naddress = '192.0.2.8'\nvni = \(vni)\n"
    files.add("x.toml", text: text, as: .toml)
    let issues = Configuration.issues(in: files, isFragment: false)
    #expect(issues.map(\.line) == (vni == 1 ? [] : [7]))
    #expect(
      issues.allSatisfy { $0.weight == .remark && $0.message.contains("1, 2 are one network") })
  }

  @Test func missingCoresAndInterfacesAreToldWithTheirLines() throws {
    let text = """
      [workers]
      cores = [
        0, 4,
        5,
      ]
      [underlay]
      interface = "wann"
      """
    let expected = [
      "x.toml:3: workers.cores: core 4 does not exist; accepted: 0 to 3, 6",
      "x.toml:4: workers.cores: core 5 does not exist; accepted: 0 to 3, 6",
      "x.toml:7: underlay.interface: interface \"wann\" does not exist; did you mean \"wan\"?; "
        + "accepted: \"eth0\", \"lo\", \"wan\"",
    ]
    #expect(mistakes(in: text, against: machine) == expected)
    let errors = #expect(throws: ConfigurationErrors.self) {
      try Configuration.parse(text: text, file: "x.toml").validate(against: machine)
    }
    #expect(errors?.issues.map(\.description) == expected)
  }

  // MARK: Transient and permanent errors

  private let interface = "[underlay]\ninterface = \"wan\"\n"

  /// Loads a configuration and returns its warnings. Throws errors that would prevent startup.
  private func remarks(
    _ text: String, on machine: MachineFacts, waits: Bool = true
  ) throws -> [String] {
    let file = FileManager.default.temporaryDirectory.appending(path: "weft-\(UUID())")
    try Data(text.utf8).write(to: file)
    defer { try? FileManager.default.removeItem(at: file) }
    return try Configuration.load(path: file.path, against: machine, waits: waits).remarks
      .map { "\($0.line ?? 0): \($0.key): \($0.message)" }
  }

  @Test func whatComesAtBootIsWaitedForAndACheckNamesIt() throws {
    let booting = MachineFacts(cores: [0], interfaces: ["lo", "wann"])
    let text = interface + "[mesh]\nlisten = \"192.0.2.7\"\n"
    #expect(
      try remarks(text, on: booting) == [
        "2: underlay.interface: interface \"wan\" does not exist; did you mean \"wann\"?",
        "4: mesh.listen: 192.0.2.7 is not an address of this host",
      ])
    let errors = #expect(throws: ConfigurationErrors.self) {
      try remarks(text, on: booting, waits: false)
    }
    #expect(errors?.issues.map(\.line) == [2, 4])
    #expect(throws: ConfigurationErrors.self) {
      try remarks(text + "port = 0\n", on: booting)
    }
  }

  @Test(arguments: [true, false])
  func addressThatIsNotThereYetIsNoMistake(waits: Bool) throws {
    let booting = MachineFacts(cores: [0], interfaces: ["wan"])
    let told = try remarks(interface, on: booting, waits: waits)
    #expect(told.count == 1)
    #expect(told.first?.contains("\"wan\" has no address yet") == true, "\(told)")
    #expect(try remarks(interface, on: machine, waits: waits) == [])
  }

  @Test func interfaceIsFoundByItsOtherNames() throws {
    var machine = try machine(takingUDPAt: "192.0.2.1", port: 4789)
    machine.otherNames = ["enp0s3": "wan", "enx020000000001": "wan"]
    let text = "[underlay]\ninterface = \"enp0s3\"\n"
    #expect(mistakes(in: text, against: machine) == [])
    #expect(mistakes(in: text + endpoint, against: machine).count == 1)
    let near = mistakes(in: "[underlay]\ninterface = \"enp0s4\"\n", against: machine)
    #expect(near.first?.contains("did you mean \"enp0s3\"?") == true, "\(near)")
  }

  @Test func portOfABridgeIsToldWhoHasItsAddress() throws {
    var machine = MachineFacts(
      cores: [0], interfaces: ["wan", "br0"], addresses: ["br0": [IPv4Address(bits: 0xC000_0201)]])
    for kind in ["bridge", "bond"] {
      machine.owners["wan"] = MasterInterface(kind: kind, name: "br0")
      #expect(
        mistakes(in: interface, against: machine) == [
          "x.toml:2: underlay.interface: \"wan\" is a port of the \(kind) br0, which has its "
            + "address and its traffic; accepted: \"br0\""
        ])
    }
    machine.owners["wan"] = MasterInterface(kind: "vrf", name: "blue")
    #expect(mistakes(in: interface, against: machine) == [])
  }

  @Test func whatCannotGoThroughAFXDPIsRefusedWhereItHasTo() {
    var machine = machine
    machine.blockers["wan"] = "wan is a WireGuard interface"
    #expect(mistakes(in: interface, against: machine) == [])
    #expect(
      mistakes(in: interface + "mode = \"xdp\"\n", against: machine) == [
        "x.toml:2: underlay.interface: wan is a WireGuard interface, which AF_XDP cannot use; "
          + "accepted: an Ethernet interface, or another underlay.mode"
      ])
  }

  @Test(arguments: ["automatic", "native", "generic"]) func bondTakesOnlyGenericXDP(mode: String) {
    var machine = machine
    machine.nativeBlockers["wan"] = "wan is a bond"
    let found = mistakes(in: interface + "mode = \"xdp\"\nxdp = \"\(mode)\"\n", against: machine)
    #expect(found.contains { $0.contains("wan is a bond") } == (mode != "generic"), "\(found)")
  }

  @Test func wrongElementsDoNotShiftTheLinesOfMissingCores() {
    let text = "[underlay]\ninterface = \"wan\"\n[workers]\ncores = [\n\"a\",\n0,\n0,\n9]"
    #expect(
      mistakes(in: text, against: machine).map { String($0.prefix(24)) } == [
        "x.toml:5: workers.cores:", "x.toml:7: workers.cores:", "x.toml:8: workers.cores:",
      ])
  }

  @Test func whatTheReaderRefusedIsNotRefusedTwice() {
    #expect(mistakes(in: "[underlay]\ninterface = 1", against: machine).count == 1)
  }

  @Test func longListsOfInterfacesAreCutShort() {
    let many = MachineFacts(cores: [0], interfaces: (10..<60).map { "veth\($0)" })
    let found = mistakes(in: "[underlay]\ninterface = \"uplink\"", against: many)
    #expect(found.first?.hasSuffix("\"veth20\", \"veth21\" and 38 more") == true, "\(found)")
  }

  // MARK: Ports and addresses

  /// Returns a machine with 192.0.2.1 on wan, 198.51.100.1 on eth0 and one bound UDP port.
  private func machine(takingUDPAt address: String, port: UInt16) throws -> MachineFacts {
    MachineFacts(
      cores: [0], interfaces: ["eth0", "lo", "wan"],
      addresses: [
        "wan": [try #require(IPv4Address("192.0.2.1"))],
        "eth0": [try #require(IPv4Address("198.51.100.1"))],
        "lo": [try #require(IPv4Address("127.0.0.1"))],
      ],
      udpReceivers: [SocketAddress(try #require(IPv4Address(address)), port: port)])
  }

  @Test(arguments: ["0.0.0.0", "192.0.2.1"])
  func portThatSomebodyReceivesAtIsRefused(_ address: String) throws {
    let machine = try machine(takingUDPAt: address, port: 4789)
    let told =
      "underlay.vxlan_port: UDP port 4789 is in use: something on this host receives at "
      + "\(address); accepted: a port that is free on wan, the same on all hosts; `ss -ulpn` shows "
      + "who has it (nobody: a VXLAN device of the kernel, see `ip -d link show type vxlan`)"
    let bare = "log_level = \"info\"\n[underlay]\ninterface = \"wan\"\n"
    #expect(mistakes(in: bare + endpoint, against: machine) == ["x.toml:2: \(told)"])
    let explicit = bare + "vxlan_port = 4789\n" + endpoint
    #expect(mistakes(in: explicit, against: machine) == ["x.toml:4: \(told)"])
    let other = bare + "vxlan_port = 4790\n" + endpoint
    #expect(mistakes(in: other, against: machine) == [])
  }

  private let endpoint = "[[vtep]]\naddress = \"192.0.2.9\"\nvni = 1\n"

  @Test(arguments: ["", "[mesh]\n"])
  func portIsLeftToOthersWhereThereIsNoEndpoint(rest: String) throws {
    let machine = try machine(takingUDPAt: "0.0.0.0", port: 4789)
    #expect(mistakes(in: "[underlay]\ninterface = \"wan\"\n" + rest, against: machine) == [])
  }

  @Test func withoutAnInterfaceThePortIsTakenAtAnyAddress() throws {
    let machine = try machine(takingUDPAt: "198.51.100.1", port: 4789)
    let found = mistakes(in: "[underlay]\n" + endpoint, against: machine)
    #expect(found.count == 1)
    #expect(found.first?.contains("a port that is free on this host, the same") == true, "\(found)")
  }

  @Test(arguments: ["127.0.0.1", "198.51.100.1", "192.0.2.2"])
  func portThatIsTakenAtAnotherAddressIsFree(_ address: String) throws {
    let machine = try machine(takingUDPAt: address, port: 4789)
    let text = "[underlay]\ninterface = \"wan\"\n" + endpoint
    #expect(mistakes(in: text, against: machine) == [])
  }

  @Test func endpointWithAnAddressOfThisHostIsRefused() throws {
    let machine = try machine(takingUDPAt: "0.0.0.0", port: 53)
    let text = """
      [underlay]
      interface = "wan"
      [[vtep]]
      vni = 1
      address = "192.0.2.2"
      [[vtep]]
      vni = 1
      address = "198.51.100.1"
      """
    #expect(
      mistakes(in: text, against: machine) == [
        "x.toml:8: vtep.address: 198.51.100.1 is this host's own address, on eth0; "
          + "accepted: an address of one host like \"192.0.2.1\" or \"2001:db8::1\""
      ])
  }
}
