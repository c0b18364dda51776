// SPDX-License-Identifier: Apache-2.0

import Foundation

/// How long a ping waits beside the streams of `full-network`, on each network.
///
/// The times span several powers of ten. They are dots, because a bar's length means nothing on a
/// logarithmic axis.
struct WaitChart: Chart {
  private enum Row {
    case heading(String)
    case network(String, microseconds: Double, style: String)
  }

  private static let groups: [(name: String, heading: String)] = [
    ("full-network.worker.round-trip", "The streams fill a core"),
    ("full-network.card.round-trip", "The streams fill the card"),
  ]
  private static let (left, right, rowHeight): (Double, Double, Double) = (180, 364, 20)

  let title: String = "Round trip beside 32 TCP streams (less is better)"
  private var rows: [Row] = []
  /// The powers of ten, in microseconds, that the axis spans.
  private let decades: ClosedRange<Int>

  /// Returns nil if the results have no such round trip.
  init?(_ results: [BenchmarkResult]) {
    var exponents: [Int] = []
    for (name, heading) in Self.groups {
      let members: [BenchmarkResult] = results.filter { $0.name == name }
      guard let first = members.first else { continue }
      rows.append(.heading(heading))
      let others: [(String, Double, String)] = members.map {
        ($0.competitor, $0.theirs ?? 0, "theirs1")
      }
      for (network, time, style) in [("Weft", first.ours, "ours")] + others
      where (1...1e9).contains(time) {
        rows.append(.network(network, microseconds: time, style: style))
        exponents.append(Int(log10(time)))
      }
    }
    guard let least = exponents.min(), let most = exponents.max() else { return nil }
    decades = least...most + 1
  }

  var markup: HTMLFragment {
    """
    <figure class="card"><h3>\(title)</h3>
    <svg viewBox="0 0 420 \(height)" role="img" aria-label="\(title)" style="font-size: 12px">
    \(markup: plot)
    </svg></figure>
    """
  }

  var svg: String { document(plot, height: height) }

  private var bottom: Double { Self.rowHeight * Double(rows.count) + 4 }
  private var height: Double { bottom + 20 }

  private func x(exponent: Double) -> Double {
    let share: Double = (exponent - Double(decades.lowerBound)) / Double(decades.count - 1)
    return Self.left + (Self.right - Self.left) * share
  }

  private static func text(microseconds time: Double) -> String {
    let (size, unit): (Double, String) =
      time >= 999_500 ? (1e6, "s") : time >= 999.5 ? (1e3, "ms") : (1, "µs")
    return String(format: "%.3g ", time / size) + unit
  }

  private var plot: [HTMLFragment] {
    let grid: [HTMLFragment] = decades.map {
      #"<path class="grid" d="M\#(x(exponent: Double($0))) \#(Self.rowHeight)V\#(bottom)"/>"#
    }
    let step: Int = (decades.count + 3) / 4
    let labels: [HTMLFragment] = stride(
      from: decades.lowerBound, through: decades.upperBound, by: step
    ).map {
      """
      <text x="\(x(exponent: Double($0)))" y="\(bottom + 15)" text-anchor="middle">\
      \(Self.text(microseconds: pow(10, Double($0))))</text>
      """
    }
    return grid + labels + rows.enumerated().map { drawn($1, y: Self.rowHeight * Double($0) + 14) }
  }

  private func drawn(_ row: Row, y: Double) -> HTMLFragment {
    switch row {
    case .heading(let text): #"<text y="\#(y)" style="fill: var(--ink)">\#(text)</text>"#
    case .network(let name, let time, let style):
      """
      <g class="\(style)"><text x="8" y="\(y)">\(name)</text>
      <path class="grid" d="M\(Self.left) \(y - 4)H\(Self.right)"/>
      <circle cx="\(x(exponent: log10(time)))" cy="\(y - 4)" r="5"/>
      <text x="420" y="\(y)" text-anchor="end">\(Self.text(microseconds: time))</text></g>
      """
    }
  }
}
