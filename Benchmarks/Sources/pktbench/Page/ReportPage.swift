// SPDX-License-Identifier: Apache-2.0

/// Renders a report as one self-contained HTML file without scripts.
struct ReportPage {
  private let report: BenchmarkReport

  /// An interval within this factor of 1 counts as a tie.
  private static let levelFactor: Double = 1.1

  init(_ report: BenchmarkReport) { self.report = report }

  var html: String {
    let page: HTMLFragment = """
      <!doctype html>
      <html lang="en"><meta charset="utf-8">
      <meta name="viewport" content="width=device-width, initial-scale=1">
      <meta http-equiv="Content-Security-Policy" \
      content="default-src 'none'; style-src 'unsafe-inline'">
      <title>Weft on \(report.machine.cpu)</title>
      <style>\(markup: PageStyle.sheet)</style>
      <main><h1>\(headline)</h1>
      <p class="dim">\(machine)</p>
      \(markup: report.warnings.map { #"<p class="warning">\#($0)</p>"# })
      \(markup: comparisons)
      \(markup: list("What limited the streams", report.streamLimits))
      \(markup: section("Plots", plots))
      \(markup: list("Competitors that are not on this machine", report.absent))
      \(markup: list("What limits this machine", report.limits))
      \(markup: table)
      </main></html>

      """
    return page.source
  }

  private var plots: [HTMLFragment] {
    let wait: [HTMLFragment] = WaitChart(report.plotted).map { [$0.markup] } ?? []
    return wait + report.charts.map(\.markup) + stages
  }

  private var machine: String {
    report.machine.lines.map { $0.drop { $0 != " " }.drop { $0 == " " } }.joined(separator: " · ")
  }

  /// The headline comparisons: of each series the first result, or that with the most workers.
  /// Latency under load is left out.
  private var compared: [BenchmarkResult] {
    let all: [BenchmarkResult] = report.plotted.filter {
      $0.ratio != nil && $0.latencyPoint == nil && !$0.isApplicationDetail
    }
    let real: [BenchmarkResult] = all.filter(\.hasRealCompetitor)
    return (real.isEmpty ? all : real).grouped { "\($0.name) \($0.competitor)" }
      .compactMap { $0.max { $0.workers ?? 0 < $1.workers ?? 0 } }
  }

  private static func verdict(of measure: BenchmarkResult) -> String {
    guard let ratio = measure.shownRatio, !measure.lacksPairs else { return "inconclusive" }
    if ratio.low > 1 / levelFactor, ratio.high < levelFactor { return "level" }
    return measure.isInconclusive ? "inconclusive" : ratio.value > 1 ? "faster" : "slower"
  }

  private var headline: String {
    guard report.lost == 0 else { return "This run is void" }
    let verdicts: [String] = compared.map(Self.verdict)
    let parts: [String] = ["faster", "level", "slower", "inconclusive"].compactMap { word in
      let count: Int = verdicts.count { $0 == word }
      return count == 0 ? nil : "\(word) in \(count)"
    }
    guard !parts.isEmpty else { return "Weft on this machine" }
    return "Weft is \(parts.joined(separator: ", ")) of \(verdicts.count)"
      + (verdicts.count == 1 ? " comparison" : " comparisons")
  }

  /// A bar chart of the headline ratios, on a logarithmic scale.
  private var comparisons: HTMLFragment {
    guard !compared.isEmpty else { return "" }
    let marks: [HTMLFragment] = [(0.25, "¼"), (0.5, "½"), (1, "1"), (2, "2"), (4, "4"), (8, "8")]
      .map {
        #"<span style="left:\#(PageStyle.place(of: $0))%">\#($1)×</span>"#
      }
    return """
      <div class="card rows"><div class="row head"><span></span>\
      <span class="scale">\(markup: marks)</span><span></span>\
      <span>Weft : the other</span><span>busy cores</span></div>
      \(markup: compared.map(row))</div>
      <p class="dim">A bar is the ratio of the two sides' medians, and its line is the confidence \
      interval from pairs that were measured in turn. A line within 10 % of 1 is called level. \
      Any other that includes 1 is inconclusive, as is one from fewer than five pairs. \
      Busy cores are those of the \
      whole machine, with the programs that send and receive; in shared memory each switch has \
      one core. testpmd only hands frames on, and encapsulates nothing.</p>
      """
  }

  private func row(_ measure: BenchmarkResult) -> HTMLFragment {
    guard let ratio = measure.shownRatio else { return "" }
    let remark: String =
      Self.verdict(of: measure) == "inconclusive" ? "inconclusive" : measure.isNoisy ? "noisy" : ""
    let place: (Double) -> Double = PageStyle.place(of:)
    let (even, median): (Double, Double) = (place(1), place(ratio.value))
    let cores: String =
      measure.busyCores.map { "\(digits($0.ours)) : \($0.theirs.map(digits) ?? "?")" }
      ?? (measure.client == nil ? "" : "1 : 1")
    return """
      <div class="row \(Self.verdict(of: measure))">\
      <span class="what">\(measure.title) <small>against \(measure.competitor)</small></span>\
      <span class="track"><i class="even" style="left:\(even)%"></i>\
      <i class="bar" style="left:\(min(even, median))%;width:\(abs(median - even))%"></i>\
      <i class="spread" style="left:\(place(ratio.low))%;\
      width:\(place(ratio.high) - place(ratio.low))%"></i></span>\
      <b>\(Estimate.text(ratio.value))× <small>\(remark)</small></b>\
      <span class="figures">\(digits(measure.ours / measure.shownUnit.size)) : \
      \(measure.shown(measure.theirs ?? 0))</span><span class="cores">\(cores)</span></div>
      """
  }

  /// A chart of the per-frame cost of each stage, with the smallest table.
  private var stages: [HTMLFragment] {
    let all: [BenchmarkResult] = report.plotted.filter { $0.stage != nil }.grouped(by: \.name).map {
      $0[0]
    }
    guard let longest = all.map(\.ours).max() else { return [] }
    let rows: [HTMLFragment] = all.map { one in
      let cycles: String =
        report.machine.gigahertz.map { ", \(digits(one.ours * $0)) cycles" } ?? ""
      return """
        <span>\(one.stage ?? "")</span><span class="track">\
        <i class="bar" style="left:0;width:\(100 * one.ours / longest)%"></i></span>\
        <span class="figures">\(digits(one.ours)) ns\(cycles)</span>
        """
    }
    return [
      """
      <figure class="card"><h3>What a frame costs in each stage</h3>\
      <div class="stages">\(markup: rows)</div></figure>
      """
    ]
  }

  private func section(_ title: String, _ cards: [HTMLFragment]) -> HTMLFragment {
    cards.isEmpty ? "" : #"<h2>\#(title)</h2><div class="cards">\#(markup: cards)</div>"#
  }

  private func list(_ title: String, _ sentences: [String]?) -> HTMLFragment {
    guard let sentences, !sentences.isEmpty else { return "" }
    return "<h2>\(title)</h2><ul>\(markup: sentences.map { "<li>\($0)</li>" })</ul>"
  }

  private var table: HTMLFragment {
    let rows: [HTMLFragment] = report.measures.map { one in
      let cells: [String] = [
        one.title, one.shown(one.ours), one.competitor, one.theirs.map(one.shown) ?? "",
        one.ratioText ?? "", one.lost != 0 ? "void" : one.isNoisy ? "noisy" : "",
      ]
      return "<tr>\(markup: cells.map { "<td>\($0)</td>" })</tr>"
    }
    return """
      <h2>All figures</h2><div class="card wide"><table>\
      <tr><th>measure<th>Weft<th>against<th>the other<th>ratio<th></tr>
      \(markup: rows)</table></div>
      \(markup: report.versions.map { #"<p class="dim">\#($0)</p>"# })
      """
  }
}
