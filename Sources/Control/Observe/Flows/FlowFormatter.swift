// SPDX-License-Identifier: Apache-2.0

import APICore

/// Formats flows as the table of `weft flows`.
package struct FlowFormatter {
  private let isSummary: Bool
  private let showsAllHosts: Bool
  /// Column widths, kept across pages so that streamed rows stay aligned.
  private var widths: [Int] = [12, 18, 24, 9, 12, 10, 9, 13, 13]
  private var hasWrittenHeader: Bool = false

  /// Without `showsAllHosts`, only remote endpoints are shown with their host.
  package init(isSummary: Bool, showsAllHosts: Bool = false) {
    (self.isSummary, self.showsAllHosts) = (isSummary, showsAllHosts)
  }

  /// Formats one row per flow. The first call also includes the header.
  package mutating func text(of flows: [FlowReport]) -> String {
    var rows: [[String]] = flows.map(cells)
    if !hasWrittenHeader {
      let titles: [String] = ["CLIENT", "SERVER", "PORT", "VERDICT", "STATE", "FRAMES", "BYTES"]
      rows.insert(
        [isSummary ? "CONNECTIONS" : "TIME (UTC)"] + titles + ["CARRIED BY", "RULE OR REASON"],
        at: 0)
      hasWrittenHeader = true
    }
    var table = TextTable(Array(repeating: .left, count: widths.count + 1))
    for row in rows {
      table.append(row)
      widths = zip(widths, row).map { max($0, min($1.count, 48)) }
    }
    return table.text(minimum: widths)
  }

  private func cells(_ flow: FlowReport) -> [String] {
    var (server, port): (String, String) = (title(flow.server), flow.transport)
    if let number = flow.serverPort { port = "\(number)/\(flow.transport)" }
    if flow.server.ipv6 != nil, flow.serverPort != nil { port += "6" }
    if let service = flow.service {
      let address: String = service.ipv6.map { "[\($0)]" } ?? "\(service.address)"
      server = "\(service.name ?? address):\(service.port) > \(server)"
    }
    let first: String =
      flow.connections.map { String($0) } ?? String(flow.time.dropFirst(11).prefix(12))
    return [
      first, title(flow.client), server, port, flow.verdict.rawValue,
      isSummary && flow.state == .open ? "answered" : flow.state.rawValue,
      "\(flow.sent.frames)/\(flow.received.frames)",
      "\(Self.amount(flow.sent.bytes))/\(Self.amount(flow.received.bytes))",
      flow.carriedBy.joined(separator: "+"), flow.rule ?? flow.dropReason ?? "",
    ]
  }

  private func title(_ party: FlowReport.Endpoint) -> String {
    if party.kind == .host { return "host \(party.title)" }
    guard showsAllHosts || !party.local, let host = party.host else { return party.title }
    return "\(party.title)@\(host)"
  }

  /// Formats a byte count with up to three digits and an SI suffix.
  private static func amount(_ bytes: UInt64) -> String {
    var (tenths, units): (UInt64, ArraySlice<String>) = (bytes / 100, ["k", "M", "G", "T", "P"])
    guard bytes >= 1000 else { return String(bytes) }
    while tenths >= 10_000, units.count > 1 { (tenths, units) = (tenths / 1000, units.dropFirst()) }
    return (tenths < 100 ? "\(tenths / 10).\(tenths % 10)" : "\(tenths / 10)") + (units.first ?? "")
  }
}
