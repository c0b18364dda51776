// SPDX-License-Identifier: Apache-2.0

import ForwardingAPI
package import HostAPI
package import MeshAPI

/// Renders the `weft top` screen from two consecutive status reports.
package struct TopScreen {
  private let before: StatusReport
  private let now: StatusReport
  private let intervalSeconds: Double

  /// `seconds` is the time between the reports.
  package init(from before: StatusReport, to now: StatusReport, seconds: Double) {
    self.before = before
    self.now = now
    self.intervalSeconds = max(seconds, 0.001)
  }

  /// Returns at most `height` lines, with the busiest or failing entries first.
  package func lines(
    _ attachments: [AttachmentReport], _ connections: [ConnectionReport], height: Int
  ) -> [String] {
    let troubledFirst =
      connections.filter { $0.state != .established }
      + connections.filter { $0.state == .established }
    let peers = connections.isEmpty ? "" : TextReport.text(troubledFirst)
    let tables = [ports(attachments), peers.split(separator: "\n").map(String.init), drops]
      .filter { $0.count > 1 }
    let head = head
    // Truncate the longest tables until all fit, counting a blank line before each.
    var lengthMax = tables.map(\.count).max() ?? 0
    while lengthMax > 3, tables.reduce(head.count, { $0 + 1 + min($1.count, lengthMax) }) > height {
      lengthMax -= 1
    }
    let cut = tables.flatMap { table -> [String] in
      guard table.count > lengthMax else { return [""] + table }
      return [""] + table.prefix(lengthMax - 1) + ["and \(table.count - lengthMax + 1) more"]
    }
    return Array((head + cut).prefix(height))
  }

  private var head: [String] {
    let loads = now.workers.map { "\(Self.short($0.loadPercent))%" }.joined(separator: " ")
    let counts: [(String, KeyPath<FrameAccountingReport, UInt64>)] = [
      ("received", \.received), ("sent", \.sent), ("dropped", \.dropped),
    ]
    let frames = counts.map { word, path in
      "\(Self.short(rate(now.frames[keyPath: path], before.frames[keyPath: path]))) \(word)"
    }
    let lines = [
      "\(now.hostName), up \(TextReport.duration(now.uptimeSeconds)), workers \(loads)",
      "Frames/s: \(frames.joined(separator: ", "))",
    ]
    return (lines + now.problems.prefix(3).map { "Problem: \($0)" }).map(TextTable.printable)
  }

  private func ports(_ attachments: [AttachmentReport]) -> [String] {
    let earlier = Dictionary(before.ports.map { ($0.interface, $0) }) { first, _ in first }
    let labels = Dictionary(
      attachments.map { ($0.hostInterface, $0.title) }
    ) { first, _ in first }
    let rows = now.ports.map { port in
      let old = earlier[port.interface]
      let rates = [
        rate(port.receivedFrames, old?.receivedFrames),
        8 * rate(port.receivedBytes, old?.receivedBytes), rate(port.sentFrames, old?.sentFrames),
        8 * rate(port.sentBytes, old?.sentBytes),
        rate(port.kernelDrops.total, old?.kernelDrops.total),
      ]
      return (name: String((labels[port.interface] ?? port.interface).suffix(20)), rates: rates)
    }
    let titles = ["FRAMES/S IN", "BIT/S IN", "FRAMES/S OUT", "BIT/S OUT", "LOST/S"]
    var table = TextTable(columns: [("PORT", .left)] + titles.map { ($0, .right) })
    for row in rows.sorted(by: { $0.rates.reduce(0, +) > $1.rates.reduce(0, +) }) {
      table.append([row.name] + row.rates.map(Self.short))
    }
    return table.lines()
  }

  private var drops: [String] {
    let rows = now.drops.filter { $0.frames > 0 }.map { drop in
      (drop: drop, rate: rate(drop.frames, before.drops.first { $0.reason == drop.reason }?.frames))
    }
    var table = TextTable(
      columns: [("DROPS", .left), ("FRAMES/S", .right), ("ALL", .right), ("MEANING", .left)])
    for (drop, rate) in rows.sorted(by: { $0.rate > $1.rate }) {
      table.append([drop.reason, Self.short(rate), "\(drop.frames)", drop.sentence])
    }
    return table.lines()
  }

  /// Returns a per-second rate. A counter that decreased is treated as reset.
  private func rate(_ count: UInt64, _ earlier: UInt64?) -> Double {
    Double(count - (earlier.flatMap { $0 <= count ? $0 : nil } ?? 0)) / intervalSeconds
  }

  /// Formats a number like `12`, `1.2k` or `345.6M`.
  private static func short(_ number: Double) -> String {
    let units: [(size: Double, letter: String)] = [(1e9, "G"), (1e6, "M"), (1e3, "k")]
    guard let unit = units.first(where: { number >= $0.size }) else {
      return "\(Int(exactly: number.rounded()) ?? 0)"
    }
    return "\((number / unit.size * 10).rounded() / 10)\(unit.letter)"
  }
}
