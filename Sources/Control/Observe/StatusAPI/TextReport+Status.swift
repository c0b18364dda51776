// SPDX-License-Identifier: Apache-2.0

import DNSAPI
import ForwardingAPI
import HostAPI
import IPAMAPI
import Inet
import MeshAPI
import ServiceAPI

extension TextReport {
  /// `weft status` in a pipe: problems and hosts, the daemon in labelled lines, then its tables.
  package static func text(_ status: StatusReport, names: DisplayNames = DisplayNames()) -> String {
    let sections = [
      overview(status), section("Workers", workers(status.workers)),
      section("Queues", queues(status.workers)),
      section("Ports", ports(status.ports, names: names)),
      section("Polled queues", polledQueues(of: status.ports, names: names)),
      section("Endpoints", endpoints(status.endpoints)),
      section("Drops", drops(status.drops)),
      section("Drops by port", transmitDrops(status.ports, names: names)),
    ]
    return lines(Array(sections.filter { !$0.isEmpty }.joined(separator: [""])))
  }

  /// `weft status` on a terminal: problems and hosts, then a summary without counters.
  package static func summary(_ status: StatusReport) -> String {
    let containers: Int = status.ports.count { $0.kind == .container }
    var rows: [(String, String)] =
      problems(status) + hosts(status) + gateways(status)
      + [("", ""), ("Version", "\(status.version), up \(duration(status.uptimeSeconds))")]
    if let mesh: MeshSummaryReport = status.mesh {
      rows += [("Traffic", encryption(of: mesh))] + membership(mesh)
    }
    rows.append(("Containers", "\(containers) on this host, MTU \(status.overlayMTU)"))
    rows += forwarding(status)
    rows += (allocation(status.allocation, besides: status.problems) + names(status.names))
      .filter { !$0.0.isEmpty }
    rows += cluster(status.cluster)
    for port in status.ports {
      if let faults = port.faults { rows.append(("Faults", "on \(port.interface): \(faults)")) }
    }
    if let problem = status.filter?.problem, !status.problems.contains(problem) {
      rows.append(("Problem", problem))
    }
    return lines(
      labelled(Array(rows.drop { $0 == ("", "") }))
        + ["", "'weft status --verbose' adds each peer's traffic, the ports and dropped frames."])
  }

  private static func problems(_ status: StatusReport) -> [(String, String)] {
    status.problems.map { ("Problem", $0) }
  }

  static func problemsWithCodes(_ status: StatusReport) -> [(String, String)] {
    var rows: [(String, String)] = []
    for problem in status.codedProblems {
      rows.append(("Problem", problem.message))
      if problem.code != .unknown { rows.append(("Code", problem.code.rawValue)) }
    }
    return rows
  }

  static func forwarding(_ status: StatusReport) -> [(String, String)] {
    datapath(status.datapath, ports: status.ports) + workerCount(status) + clients(status.ports)
      + multicast(status)
  }

  private static func multicast(_ status: StatusReport) -> [(String, String)] {
    guard let count: Int = status.multicastGroups, count > 0 else { return [] }
    let groups: String = count == 1 ? "1 group has" : "\(count) groups have"
    return [("Multicast", "\(groups) listeners; 'weft status groups' lists them")]
  }

  /// The line about the memif and DPDK ports, if there are any.
  private static func clients(_ ports: [PortReport]) -> [(String, String)] {
    let all: [PortReport] = ports.filter { $0.name != nil }
    guard !all.isEmpty else { return [] }
    var parts: [String] = ["\(all.count { $0.outage == nil }) of \(all.count) take frames"]
    for outage: PortOutage in [.stalled, .disconnected, .awaited] {
      let names: [String] = all.filter { $0.outage == outage }.compactMap(\.name).sorted()
      guard !names.isEmpty else { continue }
      let more: String = names.count > 4 ? " and \(names.count - 4) more" : ""
      parts.append("\(outage.rawValue): \(names.prefix(4).joined(separator: ", "))\(more)")
    }
    return [("Clients", parts.joined(separator: "; "))]
  }

  private static func workerCount(_ status: StatusReport) -> [(String, String)] {
    guard let ceiling: UInt32 = status.workerCeiling else { return [] }
    let active: Int = status.workers.count { $0.isActive != false }
    return [("Workers", "\(active) active, at most \(ceiling); \(placement(of: status.workers))")]
  }

  static func gateways(_ status: StatusReport) -> [(String, String)] {
    (status.gateways ?? []).map {
      ("Gateway", "other machines can route into \($0) through this host")
    }
  }

  static func section(_ title: String, _ table: TextTable) -> [String] {
    let lines = table.lines(indent: "  ")
    return lines.count > 1 ? [title] + lines : []
  }

  private static func overview(_ status: StatusReport) -> [String] {
    let isEncrypted: Bool = status.mesh?.encrypted == true && status.mesh?.trustedSubnets == nil
    let parts =
      daemon(status) + forwarding(status) + underlay(status) + mesh(status.mesh)
      + allocation(status.allocation, besides: status.problems) + names(status.names)
      + fastPath(status.fastPath, isEncrypted: isEncrypted)
      + cluster(status.cluster) + filter(status.filter) + totals(status)
    return labelled(parts)
  }

  private static func daemon(_ status: StatusReport) -> [(String, String)] {
    let head: [(String, String)] = problemsWithCodes(status) + hosts(status)
    let facts: [(String, String)] = [
      ("Version", status.version), ("Host", status.hostName),
      ("Uptime", duration(status.uptimeSeconds)),
    ]
    return (head.isEmpty ? [] : head + [("", "")]) + facts + gateways(status) + [("", "")]
  }

  private static func underlay(_ status: StatusReport) -> [(String, String)] {
    let underlay = status.underlay
    let overlay = "overlay \(status.overlayMTU) B"
    let ofVTEPs: String = status.endpoints.isEmpty ? "" : ", and \(underlay.vxlanPort) for VTEPs"
    let ports: String = status.mesh.map { "\($0.port &+ 1)\(ofVTEPs)" } ?? "\(underlay.vxlanPort)"
    let vxlan = [("VXLAN", "UDP port \(ports)"), ("", "")]
    guard let interface = underlay.interface else {
      return [("Underlay", "any interface"), ("Mode", mode(of: underlay)), ("MTU", overlay)] + vxlan
    }
    let vlan: String = underlay.vlan.map { ", VLAN \($0)" } ?? ""
    return [
      ("Underlay", "\(interface)\(vlan), \(underlay.state.rawValue)"), ("Mode", mode(of: underlay)),
      ("MTU", "\(underlay.mtu) B, \(overlay)"),
      (
        "Addresses",
        list(underlay.addresses.map(UnderlayPrefix.init) + (underlay.ipv6Addresses ?? []))
          + (underlay.gateway.map { ", gateway \($0)" } ?? "")
      ),
    ] + bond(of: underlay) + vxlan
  }

  static func bond(of underlay: UnderlayReport) -> [(String, String)] {
    guard let bond: BondReport = underlay.bond else { return [] }
    let members: [String] = bond.members.map { "\($0.device) \($0.state)" }
    return [("Bond", "\(bond.mode): \(members.joined(separator: ", "))")]
  }

  static func mode(of underlay: UnderlayReport) -> String {
    func because(_ reason: String) -> String { reason.isEmpty ? "" : " (\(reason))" }
    if underlay.method == .socket { return "sockets" + because(underlay.methodReason) }
    guard let mode = underlay.mode else { return "-" + because(underlay.reason) }
    if mode == .memif { return "memif" + because(underlay.reason) }
    return "\(mode.rawValue), \(underlay.zeroCopy ? "zero-copy" : "copy")"
      + because(underlay.reason)
  }

  private static func totals(_ status: StatusReport) -> [(String, String)] {
    let frames = status.frames
    let macs = status.macs
    let losses = status.losses
    let between = frames.handedOver == 0 ? "" : ", \(frames.handedOver) handed between workers"
    return [
      (
        "Frames",
        "\(frames.received) received, \(frames.generated) generated, \(frames.copied) copied"
      ),
      (
        "",
        "\(frames.sent) sent, \(frames.punted) punted, \(frames.dropped) dropped, "
          + "\(frames.merged) merged, \(frames.held) held\(between)"
      ),
      ("Balanced", frames.balanced ? "yes" : "no"),
      (
        "MACs",
        "\(macs.count) of \(macs.limit), \(macs.learned) learned, \(macs.moved) moved, "
          + "\(macs.aged) aged, \(macs.refused) refused"
      ),
      (
        "Lost",
        "\(losses.attachments) attachments, \(losses.addresses) addresses, "
          + "underlay \(losses.underlay) times"
      ),
    ] + budget(of: status)
  }

  /// The budget limits only AF_XDP ports.
  private static func budget(of status: StatusReport) -> [(String, String)] {
    guard status.ports.contains(where: { $0.mode.driver == .afXDP }) else { return [] }
    let (kernel, frames) = (status.budget.kernel, status.budget.frames)
    return [
      (
        "Budget",
        "about \(bytes(kernel.bytes)) of kernel memory for \(kernel.queues) queues, "
          + "\(bytes(kernel.bytesPerQueue)) each; \(kernel.portsLeft) more ports fit in "
          + bytes(kernel.limit)
      ),
      (
        "",
        "\(frames.perWorker) chunks a worker: \(frames.fillRings) on fill rings at rest, "
          + "\(frames.batch) in a batch, \(frames.left) for bursts and what is sent"
      ),
    ]
  }
}
