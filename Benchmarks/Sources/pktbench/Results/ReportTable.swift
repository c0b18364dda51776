// SPDX-License-Identifier: Apache-2.0

import APICore
import Foundation

extension BenchmarkReport {
  /// Renders the machine description, result table and notes as plain text.
  func text() -> String {
    let remarks: [String] = (warnings + notes + (absent ?? [])).flatMap { ["", $0] }
    return
      ((machine.lines + [""]).map(TextTable.printable) + table.lines()
      + remarks.map(TextTable.printable)).joined(separator: "\n") + "\n"
  }

  /// Warnings about failed, invalid or noisy measurements.
  var warnings: [String] {
    var warnings: [String] = (failures ?? []).map { "Failed: \($0)" }
    if lost != 0 { warnings.append("VOID: \(lost) frames are unaccounted for.") }
    let noisy: Int = measures.count(where: \.isNoisy)
    if noisy > 0 {
      warnings.append(
        "The machine is too noisy for \(noisy) of \(measures.count) measures: Weft's figure"
          + " is uncertain by more than 10 %. See pktbench doctor.")
    }
    return warnings
  }

  /// One row per result, omitting empty columns.
  private var table: TextTable {
    let rows = measures.map(\.cells)
    let columns = BenchmarkResult.columns.indices.filter { column in
      rows.contains { $0[column] != BenchmarkResult.nothing }
    }
    var table = TextTable(columns: columns.map { BenchmarkResult.columns[$0] })
    for row in rows { table.append(columns.map { row[$0] }) }
    return table
  }

  /// Notes on interpreting the results.
  var notes: [String] {
    var notes: [String] = caveats ?? []
    if measures.contains(where: \.isInconclusive) {
      let isOpen: Bool = measures.contains { $0.isInconclusive && !$0.isSettled }
      notes.append(
        "A ratio is inconclusive if its interval includes 1, or if it has fewer than five pairs."
          + (isOpen ? " A higher --pairs-max may decide it." : ""))
    }
    if measures.contains(where: { ($0.idleBreaths ?? 0) > BenchmarkResult.idleBreathsMax }) {
      notes.append(
        "Where IDLE is above 5 % the generator was the limit: the ratio is a lower bound.")
    }
    if measures.contains(where: {
      $0.name == "encap.encrypted" && ($0.against == "vpp" || $0.against == "esp")
    }) {
      notes.append(
        "On AF_XDP, Weft sends sleeve, in which small frames share a datagram. vpp sends ESP, and "
          + "esp is Weft with ESP.")
    }
    let waiting: [Double] = measures.compactMap { $0.generatorWaiting }
      .map { min($0.ours, $0.theirs ?? 1) }
    if waiting.contains(where: { $0 <= BenchmarkResult.generatorWaitingMin }) {
      notes.append(
        "Where WAITING is 5 % or less the generator was the limit: that rate is a lower bound.")
    }
    if measures.contains(where: { $0.longestGap != nil && $0.theirs != nil && $0.ratio == nil }) {
      notes.append(
        "The rate without loss has no ratio: the machine takes the switch's core away (GAP) for "
          + "about as long as a ring lasts, or more. Isolate the cores"
          + (measures.contains { $0.ring == 4096 } ? "." : ", or raise --ring."))
    }
    if measures.contains(where: { $0.against == RoutedTunnelHost.kernelWireGuard }) {
      notes.append("kernel-wireguard encrypts on all online cores, even where Weft has fewer.")
    }
    return notes + streamLimits + versions
  }

  /// One line for each rate whose limit is known.
  var streamLimits: [String] {
    measures.compactMap { one in
      let megabits: Double = one.ours * 8 / 1e6
      let rate: String = megabits < 1000 ? "\(digits(megabits)) Mbit/s" : one.shown(one.ours)
      return one.limit.map { "\(one.title): \(rate). \($0.text)" }
    }
  }

  /// One line per competitor with a known version.
  var versions: [String] {
    let all: [String] = measures.compactMap { measure in
      measure.theirVersion.map { "\(measure.against ?? "The competitor") is version \($0)." }
    }
    return Set(all).sorted()
  }
}

extension BenchmarkResult {
  /// The worker idle fraction above which the generator is the bottleneck.
  static let idleBreathsMax = 0.05

  /// The generator idle fraction at or below which the generator is the bottleneck.
  static let generatorWaitingMin: Double = 0.05

  /// The placeholder for an empty cell.
  fileprivate static let nothing = "-"

  fileprivate static let columns: [(title: String, alignment: TextTable.Alignment)] = [
    ("MEASURE", .left), ("SIZE", .right), ("ENTRIES", .right), ("BATCH", .right),
    ("PEERS", .right), ("WORKERS", .right), ("FLOWS", .right), ("CLIENT", .left), ("CORES", .left),
    ("PAIRS", .right),
    ("AGAINST", .left), ("OURS", .right), ("RANGE", .left), ("THEIRS", .right),
    ("UNIT", .left), ("RATIO", .left),
    ("PER CPU SECOND", .left), ("FORWARDER NS", .left), ("IDLE", .right), ("WAITING", .left),
    ("LONGEST PACKET", .left), ("GAP", .right), ("LOST", .right), ("NOISY", .left),
    ("LIMIT", .left),
  ]

  /// The ratio with its interval.
  var ratioText: String? {
    shownRatio.map {
      "\(Estimate.text($0.value)) (\($0.intervalText))" + (isInconclusive ? ", inconclusive" : "")
    }
  }

  fileprivate var cells: [String] {
    let cells: [String?] = [
      name, size.map { "\($0)" }, entries.map { "\($0)" }, batch.map { "\($0)" },
      peers.map { "\($0)" }, workers.map { "\($0)" }, flows.map { "\($0)" }, client,
      cores.map(distance),
      cores.map { "\($0.pairs)" }, against, figure(ours),
      range.map { "\(figure($0.min)) to \(figure($0.max))" }, theirs.map(figure), unit,
      ratioText,
      perCPUSecond.map(sides), forwarderTime.map(sides),
      idleBreaths.map { String(format: "%.1f %%", $0 * 100) }, generatorWaiting.map(percents),
      longestPacket.map(lengths), longestGap.map { "\(figure($0)) µs" }, "\(lost)",
      isNoisy ? "yes" : nil, limit?.kind.rawValue,
    ]
    return cells.map { $0 ?? BenchmarkResult.nothing }
  }

  private func distance(_ cores: CoreDistance) -> String {
    (cores.place.map { "\($0.rawValue), " } ?? "") + String(format: "%.0f ns", cores.nanoseconds)
  }

  private func percents(_ sides: ValuePair) -> String {
    [sides.ours, sides.theirs].compactMap { $0 }.map { String(format: "%.0f %%", $0 * 100) }
      .joined(separator: " : ")
  }

  private func lengths(_ sides: ValuePair) -> String {
    [sides.ours, sides.theirs].compactMap { $0 }.map { String(format: "%.0f", $0) }.joined(
      separator: " : ")
  }

  private func sides(_ sides: ValuePair) -> String {
    figure(sides.ours) + (sides.theirs.map { " : \(figure($0))" } ?? "")
  }
}

/// Formats a number with three or four significant digits, using k and M suffixes.
func figure(_ value: Double) -> String {
  switch abs(value) {
  case 1e6...: String(format: "%.3f M", value / 1e6)
  case 1e4...: String(format: "%.1f k", value / 1e3)
  case 100...: String(format: "%.0f", value)
  case 1...: String(format: "%.2f", value)
  default: digits(value)
  }
}
