// SPDX-License-Identifier: Apache-2.0

import Inet

extension TextReport {
  /// `weft status macs`: one line per learned address.
  package static func text(_ macs: [MACReport], names: DisplayNames = DisplayNames()) -> String {
    var table = TextTable(columns: [("MAC", .left), ("LOCATION", .left), ("AGE", .right)])
    for entry in macs {
      table.append([
        entry.mac.description, names.naming(entry.location), duration(entry.ageSeconds),
      ])
    }
    return table.text()
  }

  /// The conntrack lines of `weft status`.
  package static func filter(_ report: ConntrackReport?) -> [(String, String)] {
    guard let report else { return [] }
    let refusals = report.ranking.prefix(5).map { "\($0.value) frames refused by \($0.key)" }
    return [("Filter", "\(report.entries) of \(report.limit) entries for connections")]
      + (refusals + [report.problem].compactMap(\.self)).map { ("", $0) }
  }

  /// The kernel fast path lines of `weft status`.
  package static func fastPath(_ report: FastPathReport?, isEncrypted: Bool) -> [(String, String)] {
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

  package static func workers(_ workers: [WorkerReport]) -> TextTable {
    var table = TextTable(columns: [
      ("INDEX", .right), ("CORE", .right), ("IDLE", .left), ("STATE", .left), ("LOAD", .right),
      ("BREATHS", .right), ("IDLE BREATHS", .right), ("FREE FRAMES", .right), ("CORE USE", .left),
    ])
    for worker in workers where worker.isActive != false {
      table.append([
        "\(worker.index)", "\(worker.core)", worker.idle.rawValue, worker.state.rawValue,
        "\(worker.loadPercent) %", "\(worker.breaths)", "\(worker.idleBreaths)",
        "\(worker.framesFree) of \(worker.framesTotal)",
        worker.sharesCore.map { $0 ? "shared" : "own" } ?? "-",
      ])
    }
    return table
  }

  /// The mean waits of the last second. `title` can replace the heading of a queue's column.
  package static func queues(
    _ workers: [WorkerReport], title: (String) -> String? = { _ in nil }
  ) -> TextTable {
    let names: [String] =
      workers.first?.queues?.map { title($0.name) ?? "\($0.name.uppercased()) WAIT" } ?? []
    var table = TextTable(columns: (["WORKER"] + names + ["ECN MARKS"]).map { ($0, .right) })
    for worker in workers where worker.isActive != false {
      guard let queues: [QueueReport] = worker.queues, queues.count == names.count else { continue }
      let waits: [String] = queues.map { queue in
        queue.recentWaitMicroseconds.map { "\(Double($0 / 10) / 100) ms" } ?? "-"
      }
      table.append(["\(worker.index)"] + waits + ["\(worker.congestionMarks ?? 0)"])
    }
    return table
  }

  package static func ports(
    _ ports: [PortReport], names: DisplayNames = DisplayNames()
  ) -> TextTable {
    var table = TextTable(columns: [
      ("INDEX", .right), ("INTERFACE", .left), ("KIND", .left), ("QUEUES", .right),
      ("RECEIVED", .right), ("BYTES", .right), ("SENT", .right), ("BYTES", .right),
      ("KERNEL DROPS", .right), ("DRIVER", .left), ("MODE", .left),
    ])
    for port in ports {
      let because = port.reason.isEmpty ? "" : " (\(port.reason))"
      table.append([
        "\(port.index)", names.naming(port), port.kind.rawValue, "\(port.queues)",
        "\(port.receivedFrames)", bytes(port.receivedBytes), "\(port.sentFrames)",
        bytes(port.sentBytes), "\(port.kernelDrops.total)", title(of: port.mode.driver),
        "\(port.mode.rawValue), \(port.zeroCopy ? "zero-copy" : "copy")\(because)",
      ])
      if let faults = port.faults {
        let row = Array(repeating: "", count: table.columnCount - 1)
        table.append(row + ["FAULTS ON PURPOSE: \(faults)"])
      }
    }
    return table
  }

  /// Lists only the ports and reasons with a non-zero count.
  package static func transmitDrops(
    _ ports: [PortReport], names: DisplayNames = DisplayNames()
  ) -> TextTable {
    var table = TextTable(columns: [("FRAMES", .right), ("REASON", .left), ("PORT", .left)])
    for port in ports {
      for (reason, count) in (port.transmitDrops ?? [:]).sorted(by: { $0.key < $1.key })
      where count > 0 {
        table.append(["\(count)", reason, names.naming(port)])
      }
    }
    return table
  }

  /// Lists only drop reasons with a non-zero count.
  package static func drops(_ drops: [DropReport]) -> TextTable {
    var table = TextTable(columns: [
      ("FRAMES", .right), ("REASON", .left), ("MEANING", .left),
    ])
    for drop in drops where drop.frames > 0 {
      table.append(["\(drop.frames)", drop.reason, drop.sentence])
    }
    return table
  }
}

extension DisplayNames {
  /// A port's interface with the port's own name, or else with that of its container.
  package func naming(_ port: PortReport) -> String {
    port.name.map { "\(port.interface) (\($0))" } ?? naming(port.interface)
  }
}
