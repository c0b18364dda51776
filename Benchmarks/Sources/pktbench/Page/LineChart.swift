// SPDX-License-Identifier: Apache-2.0

import Foundation

/// An SVG line chart with evenly spaced x-axis categories.
struct LineChart: Chart {
  struct Curve {
    let name: String
    /// One value per step, or nil if not measured.
    let values: [Double?]
    /// The CSS class, from `PageStyle`.
    let style: String
  }

  let title: String
  /// The x-axis label. `unit` labels the y-axis.
  let stepUnit: String
  let unit: String
  let steps: [String]
  let curves: [Curve]
  var isLogarithmic: Bool = false

  // The plot area within the 420 × 250 view box.
  private static let (left, right, top, bottom): (Double, Double, Double, Double) =
    (48, 410, 24, 208)

  /// The y-axis tick values, in ascending order.
  private var ticks: [Double] {
    let values: [Double] = curves.flatMap(\.values).compactMap(\.self).filter {
      (1e-9...1e18).contains($0)
    }
    let (least, most): (Double, Double) = (values.min() ?? 1, values.max() ?? 1)
    guard !isLogarithmic else {
      return stride(from: floor(log10(least)), through: floor(log10(most)) + 1, by: 1)
        .map { pow(10, $0) }
    }
    let power: Double = pow(10, floor(log10(most / 5)))
    let step: Double = [1, 2, 5].map { $0 * power }.first { $0 * 5 >= most } ?? 10 * power
    return (0...Int(ceil(most / step))).map { Double($0) * step }
  }

  private func x(_ step: Int) -> Double {
    Self.left + (Self.right - Self.left) * (Double(step) + 0.5) / Double(steps.count)
  }

  private func y(_ value: Double, _ ticks: [Double]) -> Double {
    let scale: (Double) -> Double = isLogarithmic ? log10 : { $0 }
    let (low, high): (Double, Double) = (scale(ticks[0]), scale(ticks[ticks.count - 1]))
    return Self.bottom - (Self.bottom - Self.top) * (scale(value) - low) / (high - low)
  }

  var markup: HTMLFragment {
    let legend: [HTMLFragment] = curves.map {
      #"<span class="key \#($0.style)">\#($0.name)</span>"#
    }
    return """
      <figure class="card"><h3>\(title)</h3>
      <svg viewBox="0 0 420 250" role="img" aria-label="\(title)">
      \(markup: plot)
      </svg><figcaption>\(markup: legend)</figcaption></figure>
      """
  }

  var svg: String {
    let columns: Int = curves.contains { $0.name.count > 14 } ? 2 : 4
    let height: Double = 268 + 18 * Double((curves.count - 1) / columns)
    let legend: [HTMLFragment] = curves.enumerated().map { number, curve in
      let start: Double = Double(420 / columns * (number % columns))
      let level: Double = 264 + 18 * Double(number / columns)
      return """
        <g class="\(curve.style)">\
        <polyline points="\(start),\(level) \(start + 18),\(level)"/></g>
        <text x="\(start + 24)" y="\(level + 4)">\(curve.name)</text>
        """
    }
    return document([plot] + legend, height: height)
  }

  private var plot: HTMLFragment {
    let ticks: [Double] = ticks
    let grid: [HTMLFragment] = ticks.map { tick in
      let height: Double = y(tick, ticks)
      return """
        <path class="grid" d="M\(Self.left) \(height)H\(Self.right)"/>
        <text x="\(Self.left - 6)" y="\(height + 4)" text-anchor="end">\
        \(String(format: "%g", tick))</text>
        """
    }
    let labels: [HTMLFragment] = steps.enumerated().map {
      #"<text x="\#(x($0))" y="\#(Self.bottom + 17)" text-anchor="middle">\#($1)</text>"#
    }
    return """
      <text x="0" y="11">\(unit)</text>
      <text x="\((Self.left + Self.right) / 2)" y="244" text-anchor="middle">\(stepUnit)</text>
      \(markup: grid + labels + curves.map { drawn($0, ticks) })
      """
  }

  private func drawn(_ curve: Curve, _ ticks: [Double]) -> HTMLFragment {
    let points: [(step: Int, value: Double)] = curve.values.enumerated().compactMap { step, value in
      value.map { (step, $0) }
    }
    let line: [HTMLFragment] = points.map { "\(x($0.step)),\(y($0.value, ticks))" }
    let dots: [HTMLFragment] = points.map {
      """
      <circle cx="\(x($0.step))" cy="\(y($0.value, ticks))" r="3.5">
      <title>\(curve.name): \(digits($0.value)) \(unit)</title></circle>
      """
    }
    return #"<g class="\#(curve.style)"><polyline points="\#(markup: line)"/>\#(markup: dots)</g>"#
  }
}
