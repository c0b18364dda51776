// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import ControlPlaneTestSupport
import Forwarding
import ForwardingAPI
import Foundation
import HostAPI
import HostNetwork
import Inet
import Laboratory
import Logging
import Routing
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import HostComponents

/// Tests `UnderlayController` with real interfaces and a fake engine.
@Suite(.enabled(if: geteuid() == 0, "making network namespaces needs root"))
struct UnderlayUseTests {
  private let failure = EngineFailure("another XDP program is there")

  @Test(arguments: [true, false])
  func plainInterfaceIsOpenedForAllPortsThatAreSentTo(hasEndpoint: Bool) async throws {
    try await withHost { host in
      let engine = PortEngine()
      var lab = try host.underlay(engine, "eth0", mesh: 6783) {
        if hasEndpoint { $0.config.vteps = [endpoint] }
      }
      try lab.begin()
      let ports = engine.opened?.overlayAddresses.map(\.port).sorted()
      #expect(ports == (hasEndpoint ? [4789, 6783, 6784] : [6783, 6784]))
      #expect(lab.underlay.refusalReason == nil)
      let report = lab.report.underlay
      #expect(report.method == .xdp && report.mode == .generic && report.state == .up)
    }
  }

  @Test(arguments: [UnderlayMode.automatic, .xdp])
  func pairIsUsedInNativeModeUnlessAFXDPIsAMust(mode: UnderlayMode) async throws {
    try await withHost { host in
      let engine = PortEngine()
      var lab = try host.underlay(engine, "eth0") { $0.config.underlay.mode = mode }
      try lab.begin()
      #expect(engine.opened?.needsNative == (mode == .automatic))
    }
  }

  /// Before Linux 6.6, the AF_XDP underlay has a lower frame length limit than the workers.
  @Test func containersGetWhatTheFastestWayCarriesUnlessMoreIsWanted() async throws {
    try await withHost { host in
      try host.ip("link set eth0 mtu 9000")
      var lab = try host.underlay(PortEngine(), "eth0")
      try lab.begin()
      #expect(lab.underlay.overlayMTU == 3452)
      #expect(lab.underlay.facts.outerMTU == 3506, "the mesh tests no length that cannot leave")
      lab.reload(host.options(underlay: "eth0") { $0.config.overlay.mtu = 3800 })
      #expect(lab.underlay.overlayMTU == 3800)
    }
  }

  @Test func meshReceivesAtTheAddressItListensAtAndVXLANAtAll() async throws {
    try await withHost { host in
      try host.ip("addr add 192.0.2.9/26 dev eth0")
      let engine = PortEngine()
      var lab = try host.underlay(engine, "eth0", mesh: 6783) {
        $0.config.vteps = [endpoint]
        $0.mesh?.listenAddress = UnderlayAddress(bits: 0xC000_0209)
      }
      try lab.begin()
      let found = engine.opened?.overlayAddresses.map { "\($0)" }.sorted()
      #expect(
        found == ["192.0.2.1:4789", "192.0.2.9:4789", "192.0.2.9:6783", "192.0.2.9:6784"])
    }
  }

  @Test func reloadClaimsThePortOfVXLANWithTheFirstEndpointAndGivesItBack() async throws {
    try await withHost { host in
      let engine = PortEngine()
      var lab = try host.underlay(engine, "eth0")
      try lab.begin()
      #expect(engine.opened?.overlayAddresses == [] && engine.udpPorts == [])
      for _ in 0..<2 {
        lab.reload(host.options(underlay: "eth0") { $0.config.vteps = [endpoint] })
        #expect(engine.lastEmitted?.map(\.port) == [4789] && engine.udpPorts == [4789])
        lab.reload(host.options(underlay: "eth0"))
        #expect(engine.lastEmitted == [] && engine.udpPorts == [])
      }
    }
  }

  @Test func portThatSomebodyElseHasIsTriedAgain() async throws {
    try await withHost { host in
      let engine = PortEngine()
      var lab = try host.underlay(engine, "eth0", mesh: 6783)
      try lab.begin()
      engine.refuseUDP([4789])
      lab.reload(
        host.options(underlay: "eth0", mesh: 6783) { $0.config.vteps = [endpoint] })
      #expect(engine.udpPorts == [6784, 6783])
      lab.track()
      #expect(engine.udpPorts == [6784, 6783])
      engine.refuseUDP([])
      lab.track()
      #expect(engine.udpPorts == [6784, 6783, 4789])
    }
  }

  @Test func reloadLeavesTheMTUAloneUnlessItsKeyHasChanged() async throws {
    try await withHost { host in
      var lab = try host.underlay(PortEngine(), "eth0")
      try lab.begin()
      try host.ip("link set eth0 mtu 1400")
      lab.track()
      lab.reload(host.options(underlay: "eth0"))
      let problems = lab.report.problems.map(\.message)
      #expect(lab.underlay.overlayMTU == 1450)
      #expect(problems.contains { $0.contains("which have 1450") }, "\(problems)")
      lab.reload(host.options(underlay: "eth0") { $0.config.overlay.mtu = 1350 })
      #expect(lab.underlay.overlayMTU == 1350)
      #expect(lab.report.problems == [])
      lab.reload(host.options(underlay: "eth0") { $0.config.overlay.mtu = nil })
      #expect(lab.underlay.overlayMTU == 1350)
    }
  }

  private var endpoint: Configuration.VTEP {
    Configuration.VTEP(
      address: UnderlayAddress(bits: 0xC000_0202), network: VirtualNetwork(bits: 1), port: 4789)
  }

  @Test(arguments: ["br0", "lo"])
  func whatIsNotPlainIsUsedThroughSockets(name: String) async throws {
    try await withHost { host in
      let engine = PortEngine()
      var lab = try host.underlay(engine, name)
      try lab.begin()
      let reason = name == "lo" ? "lo is the loopback interface" : "br0 is a bridge"
      #expect(engine.tries == 0)
      #expect(lab.underlay.refusalReason == reason)
      let report = lab.report.underlay
      #expect(report.method == .socket && report.methodReason == reason)
      #expect(report.mode == nil && report.state == .up && report.interface == name)
      #expect(lab.report.problems.filter { $0.message.contains(name) } == [])
    }
  }

  @Test func socketsAreUsedWhereTheyAreWantedOrNoInterfaceIsNamed() async throws {
    try await withHost { host in
      for (name, mode) in [("eth0", UnderlayMode.socket), (nil, .automatic)] {
        let engine = PortEngine()
        var lab = try host.underlay(engine, name, mode: mode)
        try lab.begin()
        #expect(engine.tries == 0)
        let report = lab.report.underlay
        #expect(report.method == .socket && report.state == .up)
        #expect(report.interface == name && lab.underlay.overlayMTU == 1450)
      }
    }
  }

  @Test func refusedPortIsReplacedBySocketsUntilItOpens() async throws {
    try await withHost { host in
      let engine = PortEngine(refusal: failure)
      var lab = try host.underlay(engine, "eth0")
      try lab.begin()
      let reason = "AF_XDP cannot be used on eth0: another XDP program is there"
      #expect(lab.underlay.refusalReason == reason)
      lab.track()
      #expect(lab.underlay.refusalReason == reason)
      #expect(lab.report.underlay.addresses.count == 1)
      #expect(engine.tries == 2)
      engine.refuse(nil)
      lab.track()
      #expect(lab.underlay.refusalReason == nil)
      #expect(lab.report.underlay.method == .xdp)
    }
  }

  @Test func interfaceThatGoesIsMissedAndTakenUpAgain() async throws {
    try await withHost { host in
      let engine = PortEngine()
      var lab = try host.underlay(engine, "eth0")
      try lab.begin()
      try host.ip("link del eth0")
      lab.track()
      #expect(lab.underlay.refusalReason == "interface eth0 is gone; waiting for it")
      #expect(lab.report.underlay.state == .missing)
      try host.addInterface()
      lab.track()
      #expect(lab.underlay.refusalReason == nil)
    }
  }

  /// `virtio_net` has extra queues while an XDP program is attached.
  @Test func queuesThatComeWithTheProgramDoNotInterruptIt() async throws {
    try await withHost { host in
      try host.ip("link del eth0")
      try host.addInterface(queues: 4)
      try host.setQueues(receive: 2, transmit: 2)
      let engine = PortEngine(whenAttached: { try host.setQueues(receive: 4, transmit: 2) })
      var lab = try host.underlay(engine, "eth0")
      try lab.begin()
      #expect(lab.underlay.refusalReason == nil)
      #expect(engine.opened?.queues == QueueCounts(receive: 2, transmit: 2))
      for _ in 0..<3 { lab.track() }
      #expect(engine.tries == 1)
      #expect(engine.status(of: .underlay)?.queueCount == 4)
      // An external change reopens the port exactly once.
      try host.setQueues(receive: 4, transmit: 1)
      for _ in 0..<3 { lab.track() }
      #expect(engine.tries == 2)
    }
  }

  @Test(arguments: [false, true])
  func reopeningIsLeftToAnotherThread(isStopping: Bool) async throws {
    try await withHost { host in
      let engine = PortEngine()
      var lab = try host.underlay(engine, "eth0", mode: .xdp, mesh: 6783)
      try lab.begin()
      lab.holdsChanges = true
      try host.ip("link set eth0 mtu 1600")
      for _ in 0..<3 { lab.track() }
      try #require(engine.opened != nil && lab.changes.count == 1)
      #expect(lab.report.underlay.reason == "reopening")
      lab.finishChange()
      try host.ip("addr add 192.0.2.9/26 dev eth0")
      lab.track()
      try #require(engine.opened == nil && lab.changes.count == 1)
      if isStopping {
        lab.underlay.cancelPortChange()
        lab.changes[0]()
        #expect(engine.opened == nil)
      } else {
        lab.finishChange()
        #expect(lab.report.underlay.state == .up && engine.lastEmitted?.count == 4)
      }
    }
  }

  /// Opening a port resets some NICs, which can itself close the port.
  @Test(arguments: [UnderlayMode.automatic, .xdp])
  func portThatNeverStaysOpenIsLeftAloneForAWhile(mode: UnderlayMode) async throws {
    try await withHost { host in
      // The engine reports an XDP program that the interface does not have.
      let engine = PortEngine(program: 7)
      var lab = try host.underlay(engine, "eth0", mode: mode)
      try lab.begin()
      for _ in 0..<9 { lab.track() }
      #expect(engine.tries == 1 + ReopenBackoff.soonCountMax)
      let reason = "AF_XDP on eth0 repeatedly failed right after starting"
      #expect(lab.underlay.refusalReason == reason)
      let report = lab.report.underlay
      #expect(report.method == (mode == .automatic ? .socket : .xdp))
      #expect(report.addresses.count == 1)
    }
  }

  @Test func withXDPWhatCannotCarryItIsAnError() async throws {
    try await withHost { host in
      var lab = try host.underlay(PortEngine(), "lo", mode: .xdp)
      #expect(throws: ControlPlaneError.underlayUnfit("lo is the loopback interface")) {
        try lab.begin()
      }
      var refused = try host.underlay(PortEngine(refusal: failure), "eth0", mode: .xdp)
      #expect(throws: ControlPlaneError.engine(failure)) { try refused.begin() }
    }
  }

  @Test func routedServerIsKnownByItsLoopback() async throws {
    try await withHost { host in
      try host.ip("link set lo up")
      try host.ip("addr add 198.51.100.1/32 dev lo")
      try host.ip("route add default via 192.0.2.2")
      var lab = try host.underlay(PortEngine(), "eth0")
      try lab.begin()
      #expect(lab.underlay.facts.addresses.map(\.description) == ["192.0.2.1"])
      try host.ip(
        "route replace default src 198.51.100.1 nexthop via 192.0.2.2 nexthop via 192.0.2.66")
      lab.track()
      #expect(lab.underlay.facts.addresses.map(\.description) == ["198.51.100.1"])
      #expect(lab.report.underlay.routedAddresses == lab.underlay.facts.addresses)
    }
  }

  // MARK: At boot

  @Test func interfaceItsAddressAndItsMTUMayComeLater() async throws {
    try await withHost { host in
      try host.ip("addr flush dev eth0")
      try host.ip("link set eth0 down")
      try host.ip("link set eth0 name early0")
      let engine = PortEngine()
      var lab = try host.underlay(engine, "eth0", mode: .xdp, mesh: 6783)
      try lab.begin()
      #expect(
        lab.report.problems.map(\.message) == ["interface eth0 is not there yet; waiting for it"]
      )
      lab.track()
      #expect(lab.underlay.refusalReason?.contains("not there yet") == true)
      #expect(lab.report.underlay.state == .missing && engine.tries == 0)
      #expect(!lab.isReachable)

      // Rename the interface as udev does.
      try host.ip("link set early0 name eth0")
      lab.track()
      #expect(lab.report.problems.first?.message.hasPrefix("eth0 is down") == true)
      #expect(engine.tries == 0)
      try host.ip("link set eth0 up")
      lab.track()
      let problems = lab.report.problems.map(\.message)
      #expect(problems.count == 1 && problems[0].hasPrefix("eth0 has no address"))
      #expect(engine.opened?.overlayAddresses == [])

      try host.ip("link set eth0 mtu 1400")
      try host.ip("addr add 192.0.2.129/26 dev eth0")
      lab.track()
      #expect(lab.report.problems == [])
      #expect(lab.underlay.overlayMTU == 1350)
      #expect(engine.lastEmitted?.map(\.port).sorted() == [6783, 6784])
      #expect(lab.isReachable)

      try host.ip("link set eth0 mtu 1300")
      lab.track()
      #expect(lab.underlay.overlayMTU == 1350, "settled once")
    }
  }

  @Test func interfaceWithoutAnAddressIsServedAtOnce() async throws {
    try await withHost { host in
      try host.ip("addr flush dev eth0")
      let engine = PortEngine()
      var lab = try host.underlay(engine, "eth0", mesh: 6783) {
        $0.mesh?.listenAddress = UnderlayAddress(bits: 0xC000_0201)
      }
      try lab.begin()
      #expect(engine.opened?.overlayAddresses == [])
      let problems = lab.report.problems.map(\.message)
      #expect(problems.last?.hasPrefix("eth0 has no address") == true)
      #expect(
        problems.first
          == "192.0.2.1, which mesh.listen names, is no address of this host; waiting for it")
      try host.ip("addr add 192.0.2.1/26 dev eth0")
      lab.track()
      #expect(engine.lastEmitted?.count == 2)
      #expect(lab.report.problems == [])
    }
  }

  @Test func interfaceIsFoundByAnotherNameThatItHas() async throws {
    try await withHost { host in
      try host.ip("link property add dev eth0 altname enp0s3 altname a-name-of-17-byte")
      for name in ["enp0s3", "a-name-of-17-byte"] {
        let engine = PortEngine()
        var lab = try host.underlay(engine, name)
        try lab.begin()
        #expect(engine.opened?.interface == "eth0")
        #expect(lab.report.underlay.state == .up)
      }
    }
  }

  @Test func portOfABridgeSaysWhoHasItsAddress() async throws {
    try await withHost { host in
      var lab = try host.underlay(PortEngine(), "eth0")
      try lab.begin()
      try host.ip("addr flush dev eth0")
      try host.ip("link set eth0 master br0")
      lab.track()
      #expect(
        lab.report.problems.map(\.message) == [
          "eth0 is a port of the bridge br0, which has its address and its traffic; give br0 under"
            + " [underlay] interface, and restart weftd"
        ])
    }
  }
}

/// Runs `body` with a temporary network namespace that has a veth `eth0` and a bridge `br0`.
private func withHost(_ body: (Host) async throws -> Void) async throws {
  let host = Host(name: "cp-\(String(uniqueNumber(), radix: 16))")
  defer { host.lab.delete() }
  try host.lab.create()
  try host.addInterface()
  try host.ip("link add br0 type bridge")
  try host.ip("link set br0 up")
  try host.ip("addr add 192.0.2.65/26 dev br0")
  try await body(host)
}

private struct Host {
  let name: String
  var lab: LabHost { LabHost(name: name) }

  func ip(_ arguments: String) throws { try lab.ip(arguments) }

  func setQueues(receive: Int, transmit: Int) throws {
    try lab.execute("ethtool -L eth0 rx \(receive) tx \(transmit)")
  }

  func addInterface(queues: Int = 1) throws {
    let count = "numrxqueues \(queues) numtxqueues \(queues)"
    try ip("link add eth0 \(count) type veth peer name other \(count)")
    try ip("link set other up")
    try ip("link set eth0 up")
    try ip("addr add 192.0.2.1/26 dev eth0")
  }

  func options(
    underlay: String?, mode: UnderlayMode = .automatic, mesh: UInt16? = nil,
    _ change: (inout ControlPlaneOptions) -> Void = { _ in }
  ) -> ControlPlaneOptions {
    var options = ControlPlaneOptions(Configuration(), hostName: "h")
    options.config.underlay.interface = underlay
    options.config.underlay.mode = mode
    options.mesh = mesh.map { port in
      var mesh = Configuration.Mesh(nickname: "h")
      mesh.port = port
      return mesh
    }
    change(&options)
    return options
  }

  /// Creates an underlay controller in this host's namespace.
  func underlay(
    _ engine: PortEngine, _ name: String?, mode: UnderlayMode = .automatic, mesh: UInt16? = nil,
    _ change: (inout ControlPlaneOptions) -> Void = { _ in }
  ) throws -> UnderlayLab {
    let make: @Sendable () throws(HostNetworkError) -> KernelHost = {
      () throws(HostNetworkError) in try KernelHost()
    }
    let host = try NetworkNamespace(path: lab.path).run(make)
    return UnderlayLab(
      options(underlay: name, mode: mode, mesh: mesh, change),
      Dependencies(engine: engine, host: host))
  }
}

/// Drives an `UnderlayController` without the other components.
private struct UnderlayLab {
  let underlay: UnderlayController
  private let dependencies: Dependencies
  /// Whether the controller has told the mesh that peers may have become reachable.
  private(set) var isReachable = false
  /// Whether work for other threads waits for `finishChange`.
  var holdsChanges = false
  private(set) var changes: [() -> Void] = []

  init(_ options: ControlPlaneOptions, _ dependencies: Dependencies) {
    underlay = UnderlayController(options, dependencies)
    self.dependencies = dependencies
  }

  var report: (underlay: UnderlayReport, problems: [Problem]) { underlay.report(longestMTU: 0) }

  mutating func begin() throws(ControlPlaneError) {
    var outbox = EventOutbox()
    let found = try underlay.find()
    try underlay.begin(on: found, at: dependencies.clock(), &outbox)
    pass(&outbox)
  }

  /// Delivers the one-second tick.
  mutating func track() { pass(.second) }

  mutating func reload(_ options: ControlPlaneOptions) { pass(.configured(options)) }

  private mutating func pass(_ event: Event) {
    var outbox = EventOutbox()
    outbox.emit(event)
    pass(&outbox)
  }

  private mutating func pass(_ outbox: inout EventOutbox) {
    repeat {
      while let message = outbox.next() {
        if case .peers(.reachable) = message { isReachable = true }
        if case .effect(.changeUnderlayPort(let change)) = message { changes.append(change) }
        guard case .event(let event) = message else { continue }
        underlay.handle(event, at: dependencies.clock(), &outbox)
      }
    } while outbox.published()
    if !holdsChanges, !changes.isEmpty { finishChange() }
  }

  mutating func finishChange() {
    changes.removeFirst()()
    var outbox = EventOutbox()
    underlay.handle(.portChanged, &outbox)
    pass(&outbox)
  }
}

extension UnderlayController {
  /// Why the status says that the port is closed; nil if the port is open.
  fileprivate var refusalReason: String? {
    guard facts.interface == nil else { return nil }
    let (underlay, problems) = report(longestMTU: 0)
    guard underlay.methodReason.isEmpty else { return underlay.methodReason }
    return problems.first { $0.code == .underlayUnusable }?.message
      ?? "\(underlay.interface ?? "the interface") is down"
  }
}
