// SPDX-License-Identifier: Apache-2.0

import Config
import ControlPlaneTestSupport
import DNS
import DNSAPI
import DNSComponents
import HostAPI
import Inet
import Mesh
import Presence
import Store
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane

/// Tests the DNS records of one host's containers.
@Suite struct NamesTests {
  private struct Engine: IdleEngine {}

  private let clock = FakeClock()
  private let peer = PeerName(bits: 0x0200_0000_000B)

  private func dispatcher(
    targets: [String] = [], saved: [StoredDNSRecord] = []
  ) throws -> Dispatcher {
    var mesh = Configuration.Mesh(nickname: "h")
    mesh.name = PeerName(bits: 0x0200_0000_000A)
    mesh.setPeers(targets)
    var options = ControlPlaneOptions.plain
    options.mesh = mesh
    options.names = DNSOptions()
    var state = StoredState()
    state.names = saved
    return try Dispatcher(
      options, saved: ControlPlane.SavedState(state, from: "store"),
      Dependencies(engine: Engine(), clock: clock))
  }

  private func report(
    _ addresses: String..., netns: String = "/run/netns/c1"
  ) throws -> AttachmentReport {
    AttachmentReport(
      hostInterface: "vethwe\(netns.suffix(2))", interface: "ethwe", netns: netns,
      mac: MACAddress(bits: 0x0200_0000_0001), addresses: addresses.compactMap { IPv4Prefix($0) },
      state: .attached)
  }

  private func lookUp(_ text: String, _ dispatcher: borrowing Dispatcher) -> [String] {
    dispatcher.names?.lookUp(text) ?? ["no names"]
  }

  /// Returns the store changes requested since the last call.
  private func notes(_ dispatcher: Dispatcher) -> [StoreChange] {
    dispatcher.takeEffects().flatMap { effect in
      if case .save(let changes, isAwaited: false) = effect { changes } else { [StoreChange]() }
    }
  }

  private func name(_ hostname: String, _ container: String, _ address: String) -> StoredDNSRecord {
    StoredDNSRecord(hostname: hostname, container: container, address: read(address))
  }

  @Test func portWithoutItsClientHasNoNamesAndGetsTheLatestBack() throws {
    let (dispatcher, port) = (try dispatcher(), try report("10.32.0.1/12"))
    dispatcher.pass(.attached(port))
    try dispatcher.giveNames(["old"], to: port)
    dispatcher.pass(.addressesDisconnected([read("10.32.0.1")]))
    #expect(lookUp("old", dispatcher) == [])
    try dispatcher.giveNames(["new"], to: port, isReplacing: true)
    #expect(lookUp("new", dispatcher) == [])
    dispatcher.pass(.addressesDisconnected([]))
    #expect(lookUp("old", dispatcher) == [] && lookUp("new", dispatcher) == ["10.32.0.1"])
  }

  @Test func containerHasTheNameOfItsNamespaceAsLongAsItIsThere() throws {
    let dispatcher = try dispatcher()
    dispatcher.pass(.attached(try report("10.32.0.1/12")))
    try dispatcher.giveNames(nil, to: try report("10.32.0.1/12"))
    #expect(lookUp("c1", dispatcher) == ["10.32.0.1"])
    #expect(lookUp("C1.weave.local", dispatcher) == ["10.32.0.1"])
    #expect(lookUp("10.32.0.1", dispatcher) == ["c1.weave.local."])
    let stored = name("c1.weave.local.", "/run/netns/c1", "10.32.0.1")
    #expect(notes(dispatcher) == [.named(stored)])
    dispatcher.pass(.attached(try report("10.32.0.1/12", "10.40.0.1/24")))
    var second = try report("10.32.0.1/12", "10.40.0.1/24")
    second.granted = [read("10.40.0.1/24")]
    try dispatcher.giveNames(nil, to: second)
    #expect(Set(lookUp("c1", dispatcher)) == ["10.32.0.1", "10.40.0.1"])
    dispatcher.pass(.attached(try report("10.40.0.1/24")))
    #expect(lookUp("c1", dispatcher) == ["10.40.0.1"])
    dispatcher.pass(.detached(try report("10.40.0.1/24"), isWanted: false))
    #expect(lookUp("c1", dispatcher) == [])
    #expect(notes(dispatcher).count == 3)
  }

  @Test func whoSaysNamesHasThoseAndNoOthers() throws {
    let dispatcher = try dispatcher()
    dispatcher.pass(.attached(try report("10.32.0.1/12")))
    try dispatcher.giveNames(["db", "a.b.weave.local"], to: try report("10.32.0.1/12"))
    #expect(lookUp("db", dispatcher) == ["10.32.0.1"] && lookUp("c1", dispatcher) == [])
    #expect(lookUp("a.b.weave.local.", dispatcher) == ["10.32.0.1"])
    dispatcher.pass(.attached(try report("10.32.0.2/12", netns: "/run/netns/c2")))
    try dispatcher.giveNames([], to: try report("10.32.0.2/12", netns: "/run/netns/c2"))
    #expect(lookUp("c2", dispatcher) == [])
    for wrong in ["www.example.org", "", ".", "a..b", String(repeating: "x", count: 64)] {
      #expect(throws: ControlPlaneError.self, "\(wrong)") { try dispatcher.checkNames([wrong]) }
    }
  }

  @Test func namesOfWhoEndedMeanwhileAreGoneAfterARestart() throws {
    let (here, gone) = (
      name("db.weave.local.", "/run/netns/c1", "10.32.0.1"),
      name("c9.weave.local.", "/run/netns/c9", "10.32.0.9")
    )
    let machine = name("printer.weave.local.", "weave:extern", "192.0.2.7")
    let dispatcher = try dispatcher(saved: [here, gone, machine])
    #expect(lookUp("c9", dispatcher) == ["10.32.0.9"], "nobody has been looked for yet")
    dispatcher.pass(.attached(try report("10.32.0.1/12")))
    dispatcher.pass(.configured(.plain))
    #expect(lookUp("c9", dispatcher) == [])
    #expect(lookUp("db", dispatcher) == ["10.32.0.1"])
    #expect(lookUp("printer", dispatcher) == ["192.0.2.7"])
    #expect(notes(dispatcher) == [.unnamed(gone)])
  }

  @Test func requestsNameContainersByTheirNamespaceToo() throws {
    let dispatcher = try dispatcher()
    dispatcher.pass(.attached(try report("10.32.0.1/12")))
    let added = try dispatcher.addNames(DNSRecordRequest(hostname: "web", container: "c1"))
    #expect(added.map(\.container) == ["/run/netns/c1"])
    _ = try dispatcher.addNames(DNSRecordRequest(container: "c1"))
    #expect(lookUp("web", dispatcher) == ["10.32.0.1"] && lookUp("c1", dispatcher) == ["10.32.0.1"])
    _ = try dispatcher.addNames(DNSRecordRequest(hostname: "web", addresses: [read("192.0.2.7")]))
    #expect(dispatcher.namesReport(withRemoved: false)?.entries?.count == 3)
    #expect(try dispatcher.removeNames(DNSRecordRequest(hostname: "web", container: "c1")) == 1)
    #expect(lookUp("web", dispatcher) == ["192.0.2.7"])
    #expect(throws: ControlPlaneError.self, "c2 is not attached") {
      try dispatcher.addNames(DNSRecordRequest(hostname: "x", container: "c2"))
    }
  }

  @Test func theNamesOfALostAddressAreWithheldButStayStored() throws {
    let (dispatcher, container) = (try dispatcher(), try report("10.32.0.1/12"))
    let stored = name("c1.weave.local.", "/run/netns/c1", "10.32.0.1")
    dispatcher.pass(.attached(container))
    try dispatcher.giveNames(nil, to: container)
    for isLost in [true, false, true] {
      dispatcher.pass(.addressesLost(isLost ? [stored.address] : []))
      #expect(lookUp("c1", dispatcher).isEmpty == isLost)
      #expect(!notes(dispatcher).contains(.unnamed(stored)))
    }
    dispatcher.pass(.detached(container, isWanted: true))
    dispatcher.pass(.addressesLost([]))
    #expect(lookUp("c1", dispatcher).isEmpty && notes(dispatcher).contains(.unnamed(stored)))
  }

  @Test func peersTellOfTheirContainersUntilTheyAreForgotten() throws {
    var other = NameRegistry(name: peer, random: SeededGenerator(seed: testSeed()))
    try other.add("c7.weave.local", read("10.32.0.7"), for: "c7")
    let dispatcher = try dispatcher(targets: ["host-b"])
    #expect(dispatcher.namesReport(withRemoved: false)?.isComplete == false)
    dispatcher.send(.presence(.found([peer])))
    let now = Int64(dispatcher.dependencies.wallClock())
    for payload in other.state(of: .names, wallClock: now) {
      dispatcher.pass(
        .gossipDelivered(
          GossipMessage(
            payload, on: GossipChannel("nameserver"), by: .gossip, source: peer, neighbour: peer)))
    }
    #expect(lookUp("c7", dispatcher) == ["10.32.0.7"])
    clock.advance(by: .seconds(1))
    dispatcher.pass(.due)
    #expect(dispatcher.namesReport(withRemoved: false)?.isComplete == true)
    dispatcher.send(.presence(.forgotten([peer])))
    #expect(lookUp("c7", dispatcher) == [])
  }

  @Test func wrongClockIsReportedWhileItIsHeardAndChangesNoDigest() throws {
    var other = NameRegistry(name: peer, random: SeededGenerator(seed: testSeed()))
    try other.add("c7.weave.local", read("10.32.0.7"), for: "c7")
    let dispatcher = try dispatcher(targets: ["host-b"])
    dispatcher.pass(.attached(try report("10.32.0.1/12")))
    let channel = GossipChannel("nameserver")
    func digest() -> GossipDigest? {
      var outbox = EventOutbox()
      dispatcher.names?.handle(.digestWanted(channel), at: MeshInstant(nanoseconds: 0), &outbox)
      guard case .peers(.digest(_, let digest))? = outbox.next() else { return nil }
      return digest
    }
    let before = try #require(digest())
    let later = Int64(dispatcher.dependencies.wallClock()) + 3600
    for payload in other.state(of: .names, wallClock: later) {
      dispatcher.pass(
        .gossipDelivered(
          GossipMessage(payload, on: channel, by: .gossip, source: peer, neighbour: peer)))
    }
    #expect(digest() == before)
    for isNamed in [true, false] {
      dispatcher.pass(.minute)
      #expect(dispatcher.namesReport(withRemoved: false)?.problems.count == (isNamed ? 1 : 0))
    }
  }

  @Test func balancingIsWrittenDownAndHolds() throws {
    let dispatcher = try dispatcher()
    let address: IPv4Address = read("10.32.0.1")
    try dispatcher.balance(
      DNSBalanceRequest(hostname: "web", balancing: .weighted, weights: [address: 3]))
    let changes = notes(dispatcher)
    #expect(changes.count == 2)
    var state = StoredState()
    for case .rule(let rule) in changes { state.rules.append(rule) }
    #expect(state.rules.map(\.value) == [2, 3])
  }
}

extension Dispatcher {
  fileprivate func removeNames(_ request: DNSRecordRequest) throws -> Int {
    try run { try requireNames().remove(request, &$0) }
  }

  fileprivate func balance(_ request: DNSBalanceRequest) throws {
    try run { try requireNames().balance(request, &$0) }
  }

  fileprivate func namesReport(withRemoved: Bool) -> DNSStatusReport? {
    names?.report(withRemoved: withRemoved, origin: reference(to:))
  }
}
