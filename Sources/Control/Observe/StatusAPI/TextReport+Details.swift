// SPDX-License-Identifier: Apache-2.0

import DNSAPI
import ForwardingAPI
import HostAPI
import IPAMAPI
import Inet
import MeshAPI
import ServiceAPI

// `weft status --verbose` on a terminal. Unlike the text for pipes, it leaves out the counters that
// only serve to debug Weft, and names a fault only if it has occurred.
extension TextReport {
  package static func details(
    _ status: StatusReport, names: DisplayNames = DisplayNames()
  ) -> String {
    let polled: [PortReport] = status.ports.filter { $0.mode != .sockets }
    let paragraphs: [[(String, String)]] = [
      problemsWithCodes(status), host(status), network(status), traffic(status),
    ]
    let rows = paragraphs.map { $0.filter { $0 != ("", "") } }.filter { !$0.isEmpty }
      .joined(separator: [("", "")])
    var sections: [[String]] = [
      labelled(Array(rows)), peerSection(status.mesh),
      section("Endpoints", endpoints(status.endpoints)),
      section("Ports", portTraffic(status, names: names)),
      section("Workers", workerLoads(status.workers)), section("Queues", waits(status.workers)),
      section("Polled queues", polledQueues(of: polled, names: names)),
    ]
    sections += DropClass.allCases.compactMap { kind in
      kind.title.map { section($0, kind.table(of: status.drops)) }
    }
    sections.append(section("Drops by port", dropsByPort(status, names: names)))
    return lines(Array(sections.filter { !$0.isEmpty }.joined(separator: [""])))
  }

  // MARK: Lines

  private static func host(_ status: StatusReport) -> [(String, String)] {
    let name: String =
      status.mesh.map { "\($0.peer.nickname), peer name \($0.peer.name)" }
      ?? status.hostName
    var rows: [(String, String)] = [
      ("Host", name), ("Version", "\(status.version), up \(duration(status.uptimeSeconds))"),
    ]
    if let mesh: MeshSummaryReport = status.mesh {
      rows += [("Traffic", encryption(of: mesh))] + membership(mesh)
    }
    return rows + firewall(status) + gateways(status)
  }

  private static func network(_ status: StatusReport) -> [(String, String)] {
    let containers: Int = status.ports.count { $0.kind == .container }
    var rows: [(String, String)] = [
      ("Containers", "\(containers) on this host, MTU \(status.overlayMTU)")
    ]
    rows += allocation(status.allocation, besides: status.problems).filter { !$0.0.isEmpty }
    if let report: AllocationReport = status.allocation {
      let parts: [String] =
        ["\(report.activeCount) in use and \(report.freeCount) free on this host"]
        + nonzero([
          "on unreachable hosts": UInt64(clamping: report.unreachableCount),
          "waiting to be allocated": UInt64(report.waiting.count),
        ])
      rows.append(("", parts.joined(separator: ", ")))
    }
    return rows + names(status.names) + cluster(status.cluster) + filter(status.filter)
  }

  private static func traffic(_ status: StatusReport) -> [(String, String)] {
    let isEncrypted: Bool = status.mesh?.encrypted == true && status.mesh?.trustedSubnets == nil
    var rows: [(String, String)] = underlayLines(status) + forwarding(status)
    rows += fastPath(status.fastPath, isEncrypted: isEncrypted)
    rows.append(("Frames", "\(status.frames.received) received, \(status.frames.sent) sent"))
    if !status.frames.balanced {
      rows.append(("", "some are not accounted for, which is a bug: run 'weft bugreport'"))
    }
    let macs: [String] =
      ["\(status.macs.count) known", "at most \(status.macs.limit)"]
      + nonzero(["did not fit": status.macs.refused])
    rows.append(("MACs", macs.joined(separator: ", ")))
    let losses: KeyValuePairs<String, UInt64> = [
      "container interfaces that vanished without a detach": status.losses.attachments,
      "addresses that other software removed": status.losses.addresses,
      "interruptions of the underlay": status.losses.underlay,
    ]
    for (index, loss) in losses.filter({ $0.value > 0 }).enumerated() {
      rows.append((index == 0 ? "Since start" : "", "\(loss.key): \(loss.value)"))
    }
    if status.ports.contains(where: { $0.mode.driver == .afXDP }) {
      let kernel = status.budget.kernel
      let use: String = "AF_XDP takes about \(bytes(kernel.bytes)) of kernel memory"
      rows.append(("Budget", "\(use); \(kernel.portsLeft) more ports fit"))
    }
    return rows
  }

  private static func underlayLines(_ status: StatusReport) -> [(String, String)] {
    let underlay: UnderlayReport = status.underlay
    var parts: [String] = ["any interface"]
    if let interface: String = underlay.interface {
      let addresses: [UnderlayPrefix] =
        underlay.addresses.map(UnderlayPrefix.init) + (underlay.ipv6Addresses ?? [])
      let optional: [String?] = [
        interface, underlay.vlan.map { "VLAN \($0)" }, underlay.state.rawValue,
        "MTU \(underlay.mtu)", addresses.isEmpty ? "no address" : list(addresses),
        underlay.gateway.map { "gateway \($0)" },
      ]
      parts = optional.compactMap(\.self)
    }
    var rows: [(String, String)] = [
      ("Underlay", parts.joined(separator: ", ")), ("Mode", plainMode(of: underlay)),
    ]
    rows += bond(of: underlay)
    if !status.endpoints.isEmpty { rows.append(("VXLAN", "UDP port \(underlay.vxlanPort)")) }
    return rows
  }

  private static func plainMode(of underlay: UnderlayReport) -> String {
    let reason: String = underlay.method == .socket ? underlay.methodReason : underlay.reason
    let detail: String = reason.isEmpty ? "" : " (\(reason))"
    if underlay.method == .socket { return "UDP sockets" + detail }
    return switch underlay.mode {
    case .segments?: "packet sockets" + detail
    case .native?, .generic?: "AF_XDP, \(mode(of: underlay))"
    default: mode(of: underlay)
    }
  }

  private static func nonzero(_ counts: KeyValuePairs<String, UInt64>) -> [String] {
    counts.filter { $0.value > 0 }.map { "\($0.value) \($0.key)" }
  }

  // MARK: Tables

  private static func peerSection(_ mesh: MeshSummaryReport?) -> [String] {
    let isUncounted: Bool =
      mesh?.paths?.contains { $0.path.kind != .unreachable && $0.sentBytes == nil } == true
    let note: [String] = isUncounted ? ["  Bytes are counted only for encrypted peers."] : []
    return section("Peers", peers(mesh)) + note
  }

  private static func portTraffic(_ status: StatusReport, names: DisplayNames) -> TextTable {
    var table = TextTable(columns: [
      ("INTERFACE", .left), ("LEADS TO", .left), ("RECEIVED", .right), ("SENT", .right),
      ("KERNEL DROPS", .right), ("DRIVER", .left),
    ])
    for port in status.ports {
      let place: String =
        switch port.kind {
        case .underlay: "other hosts"
        case .container: "a container"
        case .host: "this host"
        case .uplink: "a VLAN"
        }
      let repeatsMode: Bool = port.reason == status.underlay.reason
      let reason: String = port.reason.isEmpty || repeatsMode ? "" : " (\(port.reason))"
      let faults: String = port.faults.map { "; faults on purpose: \($0)" } ?? ""
      table.append([
        names.naming(port), place, bytes(port.receivedBytes), bytes(port.sentBytes),
        "\(port.kernelDrops.total)", title(of: port.mode.driver) + reason + faults,
      ])
    }
    return table
  }

  private static func workerLoads(_ workers: [WorkerReport]) -> TextTable {
    var table = TextTable(columns: [
      ("WORKER", .right), ("CORE", .right), ("LOAD", .right), ("FREE BUFFERS", .right),
      ("CORE USE", .left),
    ])
    for worker in workers where worker.isActive != false {
      table.append([
        "\(worker.index)", "\(worker.core)", "\(worker.loadPercent) %",
        "\(worker.framesFree) of \(worker.framesTotal)",
        worker.sharesCore.map { $0 ? "shared with other threads" : "own" } ?? "-",
      ])
    }
    return table
  }

  private static func waits(_ workers: [WorkerReport]) -> TextTable {
    let titles: [String: String] = [
      "sparse": "DELAY OF LIGHT FLOWS", "bulk": "DELAY OF HEAVY FLOWS",
      "transmit": "DELAY AT THE CARD",
    ]
    return queues(workers) { titles[$0] }
  }

  private static func dropsByPort(_ status: StatusReport, names: DisplayNames) -> TextTable {
    var table = TextTable(columns: [("FRAMES", .right), ("PORT", .left), ("WHY", .left)])
    for port in status.ports {
      for drop in status.drops {
        guard let count: UInt64 = port.transmitDrops?[drop.reason], count > 0 else { continue }
        table.append(["\(count)", names.naming(port), drop.plainSentence])
      }
    }
    return table
  }
}
