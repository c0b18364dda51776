// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Reports

/// Renders reports as newline-terminated text for terminals.
package enum TextReport {
  /// `weft status`: problems and hosts, the daemon in labelled lines, then its tables.
  package static func text(_ status: StatusReport, names: DisplayNames = DisplayNames()) -> String {
    let sections = [
      overview(status), section("Workers", workers(status.workers)),
      section("Ports", ports(status.ports, names: names)),
      section("Endpoints", endpoints(status.endpoints)),
      section("Drops", drops(status.drops)),
    ]
    return lines(Array(sections.filter { !$0.isEmpty }.joined(separator: [""])))
  }

  /// `weft ps`: one `NAME MAC ADDRESS/LENGTH...` line per container, without a header. Attachments
  /// that are down are marked at the end of the line.
  package static func text(_ attachments: [AttachmentReport]) -> String {
    var table = TextTable([.left, .left, .left], separator: " ")
    for attachment in attachments {
      var last =
        attachment.addresses.map(\.description)
        + (attachment.ipv6Addresses ?? []).map(\.description)
      if let vlan = attachment.vlan { last.append("vlan:\(attachment.parent ?? "").\(vlan)") }
      if let memif = attachment.memif {
        last.append(memif.socket == attachment.netns ? "memif" : "memif:\(memif.socket)")
        if !memif.connected, attachment.state == .attached { last.append("(no client)") }
      }
      if let dpdk = attachment.dpdk {
        last.append(dpdk.connected || attachment.state == .down ? "dpdk" : "dpdk (no link)")
      }
      if let name = attachment.containerName { last.append("name:\(name)") }
      if attachment.state == .down {
        last.append(attachment.detail.isEmpty ? "down" : "down: \(attachment.detail)")
      }
      let cells = [
        attachment.identifier,
        attachment.mac.description,
      ]
      table.append(cells + [last.joined(separator: " ")])
    }
    return lines(table.lines())
  }

  /// `weft attach`: the requested addresses, plus the client settings for a memif port.
  package static func text(
    attached report: AttachmentReport, ipv6: ContainerIPv6Prefix? = nil
  ) -> String {
    let granted = line(of: report.granted ?? report.addresses, ipv6: ipv6)
    guard let memif = report.memif else { return granted }
    return granted
      + lines([
        "socket:  \(memif.socket)", "address: \(list(report.addresses))",
        "mac:     \(report.mac)", "mtu:     \(memif.mtu)", "dpdk:    --vdev=\(memif.vdev)",
      ])
  }

  /// `weft status macs`: one line per learned address.
  package static func text(_ macs: [MACReport], names: DisplayNames = DisplayNames()) -> String {
    var table = TextTable(columns: [("MAC", .left), ("LOCATION", .left), ("AGE", .right)])
    for entry in macs {
      table.append([
        entry.mac.description, names.naming(entry.location), duration(entry.ageSeconds),
      ])
    }
    return lines(table.lines())
  }

  /// Weave Net's attach and detach output: one line of addresses without prefix lengths.
  package static func addresses(
    _ reports: [AttachmentReport], typed: [AddressArgument] = [], defaultSubnet: IPv4Prefix? = nil,
    ipv6: ContainerIPv6Prefix? = nil
  ) -> String {
    line(of: typed.ordering(reports.flatMap(\.addresses), defaultSubnet: defaultSubnet), ipv6: ipv6)
  }

  /// Joins lines, terminating each with a newline.
  package static func lines(_ lines: [String]) -> String {
    lines.isEmpty ? "" : lines.joined(separator: "\n") + "\n"
  }

  private static func section(_ title: String, _ table: TextTable) -> [String] {
    let lines = table.lines(indent: "  ")
    return lines.count > 1 ? [title] + lines : []
  }
}

extension TextReport {
  private static func overview(_ status: StatusReport) -> [String] {
    var table = TextTable([.right, .left], separator: " ")
    let isEncrypted: Bool = status.mesh?.encrypted == true && status.mesh?.trustedSubnets == nil
    let parts =
      daemon(status) + underlay(status) + mesh(status.mesh)
      + allocation(status.allocation, besides: status.problems) + names(status.names)
      + fastPath(status.fastPath, isEncrypted: isEncrypted)
      + cluster(status.cluster) + filter(status.filter) + totals(status)
    for (label, value) in parts {
      table.append([label.isEmpty ? "" : "\(label):", value])
    }
    return table.lines()
  }

  private static func daemon(_ status: StatusReport) -> [(String, String)] {
    let head: [(String, String)] = status.problems.map { ("Problem", $0) } + hosts(status)
    let facts: [(String, String)] = [
      ("Version", status.version), ("Host", status.hostName),
      ("Uptime", duration(status.uptimeSeconds)),
    ]
    let gateway: [(String, String)] = (status.gateways ?? []).map {
      ("Gateway", "other machines can route into \($0) through this host")
    }
    return (head.isEmpty ? [] : head + [("", "")]) + facts + gateway + [("", "")]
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
    return [
      ("Underlay", "\(interface), \(underlay.state.rawValue)"), ("Mode", mode(of: underlay)),
      ("MTU", "\(underlay.mtu) B, \(overlay)"),
      (
        "Addresses",
        list(underlay.addresses.map(UnderlayPrefix.init) + (underlay.ipv6Addresses ?? []))
      ),
    ] + vxlan
  }

  private static func mode(of underlay: UnderlayReport) -> String {
    func because(_ reason: String) -> String { reason.isEmpty ? "" : " (\(reason))" }
    if underlay.method == .socket { return "sockets" + because(underlay.methodReason) }
    guard let mode = underlay.mode else { return "-" }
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
    ] + budget(status.budget)
  }

  private static func budget(_ budget: MemoryBudgetReport) -> [(String, String)] {
    let (kernel, frames) = (budget.kernel, budget.frames)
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

  private static func list(_ addresses: [some CustomStringConvertible]) -> String {
    addresses.isEmpty ? "none" : addresses.map(\.description).joined(separator: " ")
  }
}

extension TextReport {
  /// The conntrack lines of `weft status`.
  static func filter(_ report: ConntrackReport?) -> [(String, String)] {
    guard let report else { return [] }
    let refusals = report.ranking.prefix(5).map { "\($0.value) frames refused by \($0.key)" }
    return [("Filter", "\(report.entries) of \(report.limit) entries for connections")]
      + (refusals + [report.problem].compactMap(\.self)).map { ("", $0) }
  }

  /// The kernel fast path lines of `weft status`.
  static func fastPath(_ report: FastPathReport?, isEncrypted: Bool) -> [(String, String)] {
    guard let report else { return [] }
    let shown = report.hosts.prefix(4).map(\.description).joined(separator: " ")
    let more = report.hosts.count > 4 ? " and \(report.hosts.count - 4) more" : ""
    let scope: String =
      report.hosts.isEmpty
      ? "used only within this host" + (isEncrypted ? "; weftd encrypts traffic to others" : "")
      : "used within this host and to \(shown)\(more)"
    return [
      ("Fast path", "\(report.carried) frames forwarded in the kernel, bypassing weftd"),
      ("", report.reason.isEmpty ? scope : report.reason),
    ]
      + (report.lost == 0 ? [] : [("", "\(report.lost) lost because the workers were overloaded")])
  }
}

/// The tables of `weft status`.
extension TextReport {
  static func workers(_ workers: [WorkerReport]) -> TextTable {
    var table = TextTable(columns: [
      ("INDEX", .right), ("CORE", .right), ("IDLE", .left), ("STATE", .left), ("LOAD", .right),
      ("BREATHS", .right), ("IDLE BREATHS", .right), ("FREE FRAMES", .right),
    ])
    for worker in workers {
      table.append([
        "\(worker.index)", "\(worker.core)", worker.idle.rawValue, worker.state.rawValue,
        "\(worker.loadPercent) %", "\(worker.breaths)", "\(worker.idleBreaths)",
        "\(worker.framesFree) of \(worker.framesTotal)",
      ])
    }
    return table
  }

  static func ports(_ ports: [PortReport], names: DisplayNames = DisplayNames()) -> TextTable {
    var table = TextTable(columns: [
      ("INDEX", .right), ("INTERFACE", .left), ("KIND", .left), ("QUEUES", .right),
      ("RECEIVED", .right), ("BYTES", .right), ("SENT", .right), ("BYTES", .right),
      ("KERNEL DROPS", .right), ("MODE", .left),
    ])
    for port in ports {
      let because = port.reason.isEmpty ? "" : " (\(port.reason))"
      table.append([
        "\(port.index)", names.naming(port.interface), port.kind.rawValue, "\(port.queues)",
        "\(port.receivedFrames)", bytes(port.receivedBytes), "\(port.sentFrames)",
        bytes(port.sentBytes), "\(port.kernelDrops.total)",
        "\(port.mode.rawValue), \(port.zeroCopy ? "zero-copy" : "copy")\(because)",
      ])
      if let faults = port.faults {
        let row = Array(repeating: "", count: table.columnCount - 1)
        table.append(row + ["FAULTS ON PURPOSE: \(faults)"])
      }
    }
    return table
  }

  static func endpoints(_ endpoints: [VTEPReport]) -> TextTable {
    var table = TextTable(columns: [
      ("ADDRESS", .left), ("VNI", .right), ("PORT", .right), ("STATE", .left),
      ("NEXT HOP", .left), ("INTERFACE", .left), ("SOURCE", .left), ("REASON", .left),
    ])
    for endpoint in endpoints {
      table.append([
        endpoint.address.description, "\(endpoint.vni)", "\(endpoint.port)",
        endpoint.state.rawValue, endpoint.nextHopMAC?.description ?? "-",
        endpoint.outInterface ?? "-", endpoint.sourceAddress?.description ?? "-",
        endpoint.reason,
      ])
    }
    return table
  }

  /// Lists only drop reasons with a non-zero count.
  static func drops(_ drops: [DropReport]) -> TextTable {
    var table = TextTable(columns: [
      ("FRAMES", .right), ("REASON", .left), ("MEANING", .left),
    ])
    for drop in drops where drop.frames > 0 {
      table.append(["\(drop.frames)", drop.reason, drop.sentence])
    }
    return table
  }
}

extension TextReport {
  /// Formats a size like `1.2 GiB`, rounded down.
  static func bytes(_ count: UInt64) -> String {
    guard count >= 1024 else { return "\(count) B" }
    let power = (63 - count.leadingZeroBitCount) / 10
    let unit = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"][power - 1]
    let shift = UInt64(power * 10)
    let rest = count & (1 << shift - 1)
    // Ten bits of the remainder suffice for one decimal and cannot overflow.
    let tenths = ((rest >> (shift - 10)) * 10) >> 10
    return "\(count >> shift).\(tenths) \(unit)"
  }

  /// Formats a duration like `1d 2h 3m 4s`, omitting leading zero units.
  package static func duration(_ seconds: UInt64) -> String {
    let parts = [
      (seconds / 86_400, "d"), (seconds / 3600 % 24, "h"), (seconds / 60 % 60, "m"),
      (seconds % 60, "s"),
    ]
    let shown = parts.drop { $0.0 == 0 }
    return shown.isEmpty ? "0s" : shown.map { "\($0.0)\($0.1)" }.joined(separator: " ")
  }
}
