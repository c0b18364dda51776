// SPDX-License-Identifier: Apache-2.0

import APICore
import ForwardingAPI
import Foundation
import StatusAPI
import Testing

@Suite struct DatapathTextTests {
  private func port(
    _ name: String, _ kind: PortReport.Kind, _ mode: PortIOMode, zeroCopy: Bool = false
  ) -> PortReport {
    PortReport(index: 0, interface: name, kind: kind, mode: mode, zeroCopy: zeroCopy)
  }

  private func workers(
    on cores: [UInt32], _ idle: WorkerReport.WorkerIdleStrategy
  )
    -> [WorkerReport]
  {
    cores.map {
      WorkerReport(
        index: 0, core: $0, idle: idle, state: .running, breaths: 0, idleBreaths: 0,
        loadPercent: 0, framesFree: 0, framesTotal: 0)
    }
  }

  @Test func polledQueuesAreShownWithTheirWorkersAndLoads() throws {
    var status = Samples.status
    status.ports = [port("weft0", .host, .segments), port("fw", .container, .memif)]
    #expect(!TextReport.text(status).contains("Polled queues"))
    status.ports[1].polledQueues = [.init(queue: 0, worker: 3, loadPercent: 41.26, isMovable: true)]
    let rows = TextReport.text(status).split(separator: "\n").map { $0.split(separator: " ") }
    #expect(rows.contains(["fw", "0", "3", "41.3", "%", "by", "load"]))
    let encoder = JSONEncoder()
    encoder.outputFormatting = .sortedKeys
    let json = String(decoding: try encoder.encode(status.ports[1]), as: UTF8.self)
    #expect(
      json.contains(#""polled_queues":[{"load_percent":41.3,"movable":true,"queue":0,"worker":3}]"#)
    )
  }

  @Test func allTablesCallAPortTheSame() {
    var status = Samples.status
    status.ports = [port("weft-1a", .container, .memif)]
    status.ports[0].name = "fw"
    status.ports[0].polledQueues = [.init(queue: 0, worker: 0, loadPercent: 1, isMovable: true)]
    status.ports[0].transmitDrops = ["linkDown": 1]
    var names = DisplayNames()
    names.byInterface = ["weft-1a": "c1"]
    #expect(TextReport.text(status, names: names).ranges(of: "weft-1a (fw)").count == 3)
    status.ports[0].name = nil
    #expect(TextReport.text(status, names: names).ranges(of: "weft-1a (c1)").count == 3)
  }

  @Test(arguments: [true, false])
  func bothFormsNameTheDatapathTheDriversAndTheCores(isVerbose: Bool) {
    var status = Samples.status
    status.datapath = DatapathReport(configured: .afXDP, active: .afXDP, fallbacks: ["a reason"])
    status.workerCeiling = 2
    status.workers = workers(on: [2, 3], .spin)
    status.ports = [
      port("weft0", .host, .native), port("eth0", .underlay, .native, zeroCopy: true),
      port("UDP sockets", .underlay, .sockets), port("vw1", .container, .native),
      port("vw2", .container, .generic), port("vw3", .container, .native),
      port("fw", .container, .memif), port("vm", .container, .dpdk),
      port("eth1", .uplink, .segments),
    ]
    let text = isVerbose ? TextReport.text(status) : TextReport.summary(status)
    let expected = """
      Datapath: AF_XDP (workers forward all frames)
      Fallback: a reason
      Drivers: AF_XDP (native, copy) for weft0, 2 containers
      AF_XDP (native, zero-copy) for eth0
      AF_XDP (generic, copy) for 1 container
      memif for 1 container
      DPDK (copy) for 1 container
      AF_PACKET for 1 VLAN
      Workers: 2 active, at most 2; polling on cores 2-3

      """
    #expect(text.replacing(/\n +/, with: "\n").contains(expected), "\(text)")
  }

  @Test func udpSocketsAreNamedIfTheyAreTheOnlyUnderlay() {
    let rows = TextReport.datapath(
      DatapathReport(configured: .automatic, active: .automatic),
      ports: [port("weft0", .host, .segments), port("UDP sockets", .underlay, .sockets)])
    #expect(rows.dropFirst().map(\.1) == ["AF_PACKET for weft0", "UDP sockets for the underlay"])
  }

  @Test func onlyTheCoresOfActiveWorkersAreListed() {
    var all = workers(on: [8, 1, 2, 3, 3, 5], .adaptive)
    all[5].isActive = false
    #expect(TextReport.placement(of: all) == "on cores 1-3,8, sleeping when idle")
    #expect(TextReport.placement(of: workers(on: [1], .spin)) == "polling on core 1")
  }

  @Test(arguments: [
    (PortIOMode.native, "af_xdp"), (.generic, "af_xdp"), (.segments, "af_packet"),
    (.sockets, "udp"), (.memif, "memif"), (.dpdk, "dpdk"),
  ])
  func theJSONOfAPortNamesItsDriver(mode: PortIOMode, driver: String) throws {
    let json = String(decoding: try JSONEncoder().encode(port("p", .host, mode)), as: UTF8.self)
    #expect(json.contains("\"driver\":\"\(driver)\""), "\(json)")
  }
}
